// Follow the dashboard's event stream, with one connection for all tabs.
//
// A browser opens at most six connections to a server. With a stream in each tab, six tabs would
// leave none for an action. So the tab with the newest stream passes each message on to the other
// tabs, which close theirs. A tab without a stream opens one when the messages stop.

const KINDS = ["past", "state", "event"];
const RECONNECT_MS = 2000;
const CHECK_MS = 250;

// Call `onMessage` with the kind and the data of each message. Each stream begins with "past".
export function follow(onMessage) {
  const tabs = new BroadcastChannel(new URL("stream", location.href).pathname);
  let stream = null;
  let newest = 0; // the rank of the newest stream that this tab knows
  let activeAt = 0;

  function connect() {
    // The fraction decides between tabs that connect in the same millisecond.
    const rank = Math.max(Date.now(), newest + 1) + Math.random();
    newest = rank;
    activeAt = performance.now();
    stream = new EventSource("stream");
    for (const kind of KINDS) {
      stream.addEventListener(kind, ({ data }) => {
        tabs.postMessage({ rank, kind, data });
        receive(kind, data);
      });
    }
  }

  function receive(kind, data) {
    activeAt = performance.now();
    onMessage(kind, JSON.parse(data));
  }

  tabs.addEventListener("message", ({ data: { rank, kind, data } }) => {
    if (rank < newest) return;
    newest = rank;
    stream.close();
    receive(kind, data);
  });
  // A frozen tab passes nothing on, and would keep its connection.
  document.addEventListener("freeze", () => stream.close());
  // The browser reconnects by itself after a lost connection. But it closes the stream after a
  // response that is not an event stream, such as an error page.
  setInterval(() => {
    const isClosed = stream.readyState === EventSource.CLOSED;
    if (isClosed && performance.now() - activeAt > RECONNECT_MS) connect();
  }, CHECK_MS);
  connect();
}
