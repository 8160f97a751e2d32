import protobuf from 'protobufjs';

const { root } = protobuf.parse('syntax = "proto3"; message Quote { string symbol = 1; double price = 2; }');
export const Quote = root.lookupType('Quote');
