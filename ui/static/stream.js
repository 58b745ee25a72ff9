// The browser's connection to a node. All tabs share it, and it is closed while no tab is visible.

/**
 * @typedef {{run: string, machine: string, next: string, style: string}} Follow an output and the tab's position in it
 * @typedef {{visible: boolean, follow?: Follow}} TabState
 * @typedef {{kind: string, data?: any}} Message "news" (state update), "piece" (output) or "disconnected"
 * @typedef {{id: string, send: (message: Message) => void, state: TabState, lastSeen: number}} Tab
 */

const tabTimeout = 70_000; // a tab that sends nothing for this long is removed

export class Stream {
  /** @type {Set<Tab>} */
  tabs = new Set();
  /** @type {EventSource | undefined} */
  source;
  key = '';
  retries = 0;
  lastID = 0;
  /** @type {Message | undefined} */
  lastUpdate;

  constructor() {
    setInterval(() => {
      for (const tab of this.tabs) if (Date.now() - tab.lastSeen > tabTimeout) this.tabs.delete(tab);
      this.connect();
    }, 10_000);
  }

  /** Adds a tab, and returns the function that reports its state. @param {(message: Message) => void} send */
  join(send) {
    /** @type {Tab} */
    const tab = { id: String(++this.lastID), send, state: { visible: false }, lastSeen: 0 };
    return (/** @type {TabState} */ state) => {
      const { visible, follow } = tab.state;
      this.tabs.add(tab);
      // Keep the position, so that output in flight is not requested again.
      if (follow && state.follow?.run === follow.run && state.follow.machine === follow.machine) state.follow = follow;
      tab.state = state;
      tab.lastSeen = Date.now();
      if (state.visible && !visible && this.lastUpdate && this.source) send(this.lastUpdate);
      // A tab that navigates is hidden for a moment. Wait, so that the next page can reuse the connection.
      if (state.visible) this.connect(); else setTimeout(() => this.connect(), 1000);
    };
  }

  /** Opens, replaces or closes the connection to match the visible tabs. */
  connect() {
    const visible = [...this.tabs].filter((tab) => tab.state.visible);
    const query = new URLSearchParams();
    const outputs = [];
    for (const { id, state: { follow } } of visible) {
      if (!follow) continue;
      query.append('out', [id, follow.run, follow.machine, follow.next, follow.style].join('\n'));
      outputs.push(id, follow.run, follow.machine);
    }
    const key = visible.length ? `/ui/live#${outputs.join('\n')}` : '';
    if (key === this.key) return;
    this.key = key;
    this.source?.close();
    this.source = undefined;
    if (!key) return;
    const source = new EventSource(`/ui/live?${query}`);
    this.source = source;
    source.addEventListener('news', (e) => {
      this.retries = 0;
      this.lastUpdate = { kind: 'news', data: JSON.parse(e.data) };
      for (const tab of this.tabs) if (tab.state.visible) tab.send(this.lastUpdate);
    });
    source.addEventListener('piece', (e) => {
      const data = JSON.parse(e.data);
      for (const tab of this.tabs) {
        const { follow } = tab.state;
        if (tab.id !== data.id || !follow) continue;
        Object.assign(follow, { next: String(data.next), style: data.style });
        tab.send({ kind: 'piece', data });
        if (data.final) delete tab.state.follow;
      }
    });
    // EventSource would reconnect by itself, but with outdated offsets.
    source.onerror = () => {
      source.close();
      if (this.source !== source) return;
      for (const tab of this.tabs) tab.send({ kind: 'disconnected' });
      this.source = undefined;
      setTimeout(() => {
        if (this.source) return;
        this.key = '';
        this.connect();
      }, Math.min(200 * 2 ** this.retries++, 5000));
    };
  }
}
