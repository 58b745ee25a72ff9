// Runs the connection that all tabs of a browser share.
import { Stream } from './stream.js';

const stream = new Stream();
self.addEventListener('connect', (e) => {
  const [port] = /** @type {MessageEvent} */ (e).ports;
  const report = stream.join((message) => port.postMessage(message));
  port.onmessage = ({ data }) => report(data);
});
