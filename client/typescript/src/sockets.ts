import type { Attempt, Request } from "./attempt.js";
import type { Endpoint } from "./config.js";
import { Exchange } from "./exchange.js";
import { Hints } from "./hints.js";
import { Socket } from "./socket.js";

/** A longer request would delay the others on its socket. A character takes up to three bytes. */
const maxRequestLength = 64 << 10;
/** The pause between the connections to a URL doubles for as long as they reach no new store. */
const pauses = { first: 20, afterFailure: 1_000, longest: 30_000 };

/** What is known of one of the client's URLs. */
interface Address {
  /** The store that the latest socket has reached. Behind a load balancer, it varies. */
  store: string;
  /** When the next socket may be opened, by performance.now. */
  due: number;
  pause: number;
}

/**
 * @internal The sockets of a client, one for each store. No request waits for a socket. It uses HTTP if none is open
 * yet, if the node is older, or if a proxy refuses the upgrade. Sockets are opened only to the client's own URLs.
 */
export class Sockets {
  readonly #addresses: Map<Endpoint, Address>;
  readonly #ofStore = new Map<string, Socket>();
  readonly #hints = new Hints();

  constructor(
    nodes: Endpoint[],
    private readonly headers: Record<string, string>,
    private readonly closed: AbortSignal,
  ) {
    this.#addresses = new Map(nodes.map((node) => [node, { store: "", due: 0, pause: pauses.first }]));
  }

  /** Returns the socket of the leaseholder or else of the given node, if the request can use one. */
  choose(node: Endpoint, request: Request, isRetry: boolean): Socket | undefined {
    if (!fitsSocket(request)) return undefined;
    const hinted = isRetry || !request.home ? undefined : this.#hints.storeOf(request.home);
    return this.#usable(hinted) ?? this.#usable(this.#addresses.get(node)!.store);
  }

  /** Opens the sockets that an attempt has lacked, and learns the leaseholder. */
  learn(attempt: Attempt, request: Request): void {
    if (!(attempt instanceof Exchange)) {
      // Only a node that has sockets names its store.
      const lacked = fitsSocket(request) && !this.choose(attempt.node, request, true);
      if (lacked && attempt.headers["locus-store"]) void this.#open(attempt.node);
      return;
    }
    const store = attempt.leaseholder;
    if (!store || !request.home) return;
    this.#hints.learn(request.home, store, attempt.headers["locus-partition-field"]);
    if (!this.#usable(store)) for (const node of this.#addresses.keys()) void this.#open(node);
  }

  /**
   * Forgets the hints to a node that has failed a request. Unless the node has served others meanwhile, it also gives
   * up the socket, because behind a load balancer the next one reaches another node.
   */
  leave({ socket, began }: Exchange): void {
    if (this.#ofStore.get(socket.store) !== socket) return;
    this.#hints.forget(socket.store);
    if (socket.servedAt > began) return;
    this.#ofStore.delete(socket.store);
    socket.retire();
    const address = this.#addresses.get(socket.node)!;
    address.due = Math.max(address.due, performance.now() + pauses.afterFailure);
  }

  #usable(store = ""): Socket | undefined {
    const socket = this.#ofStore.get(store);
    return socket?.usable() ? socket : undefined;
  }

  /** Opens a socket to a URL if one is due, and keeps it if its store has none. */
  async #open(node: Endpoint): Promise<void> {
    const address = this.#addresses.get(node)!;
    if (performance.now() < address.due) return;
    address.due = Infinity;
    const socket = await this.#connect(node).catch(() => undefined);

    address.pause = Math.min(2 * address.pause, pauses.longest);
    if (!socket) {
      address.pause = Math.max(address.pause, pauses.afterFailure);
    } else if (this.#usable(socket.store)) {
      socket.retire();
    } else {
      this.#ofStore.set(socket.store, socket);
      address.pause = pauses.first;
    }
    address.store = socket?.store ?? address.store;
    address.due = performance.now() + address.pause;
  }

  /** The library is loaded here, so that a bundle in which it fails to load still works by HTTP. */
  async #connect(node: Endpoint): Promise<Socket | undefined> {
    const { WebSocket } = await import("ws");
    if (this.closed.aborted) return undefined;
    const socket = new Socket(WebSocket, node, this.headers, this.closed);
    return (await socket.opened) ? socket : undefined;
  }
}

/**
 * Waits and slow requests need the health checks of HTTP. A path with a character that needs escaping could add a
 * header to a frame, so it goes to node:http, which refuses it.
 */
function fitsSocket({ slow, wait, renews, path, body = "" }: Request): boolean {
  return !slow && !wait && !renews && path.length + body.length <= maxRequestLength && !/[^!-~]/.test(path);
}
