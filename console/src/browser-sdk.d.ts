/** The SDK bundle that the dispatcher serves as `trunkline.js`, which gives the publisher's `connect` another name. */
declare module 'trunkline/browser' {
  export { connect as connectProvider } from '@trunkline/publisher';
}
