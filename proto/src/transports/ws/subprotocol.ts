/** Name of the WebSocket subprotocol, in which each binary frame carries one Trunkline batch. */
export const SUBPROTOCOL = 'trunkline.1';
