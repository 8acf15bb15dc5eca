/**
 * Starts a cluster on free ports. It ends with `close`, or with this process. If BARNABAS_CONTROL_URL is set, this
 * attaches to that cluster instead.
 */
export function startBarnabas(settings?: Settings): Promise<Barnabas>;

/** Returns the object of a running cluster, such as that of a global set-up, and changes nothing in it. */
export function connectBarnabas(controlUrl: string): Promise<Barnabas>;

/** Runs a test with a new cluster, and prints the log and the report if the test fails or times out. */
export function withBarnabas<T>(test: Test<T>, settings?: Settings & Abortable): Promise<T>;

/**
 * Does what `run` does for each test of the file or the `describe` block. The wait for other tests does not count
 * toward a test's time-out. Jest runs no such hooks for `test.concurrent`, so use `run` there.
 */
export function useBarnabas(cluster: Awaitable<Barnabas> | (() => Awaitable<Barnabas>), hooks: Hooks): void;

export type Awaitable<T> = T | Promise<T>;

export type Test<T> = (barnabas: Barnabas) => Awaitable<T>;

/** The functions of the runner. The second argument is a time-out in milliseconds, which node:test ignores. */
export interface Hooks {
  beforeEach(hook: () => Promise<void>, timeout?: any): unknown;
  afterEach(hook: () => Promise<void>, timeout?: any): unknown;
}

export interface Abortable {
  /**
   * Ends the test as a failure. Time-outs of Jest, Vitest and node:test are noticed without it, except in Vitest's
   * `test.concurrent`.
   */
  signal?: AbortSignal;
}

export interface Settings {
  /** The number of brokers, 1 by default. */
  nodes?: number;
  /** The id of the first broker, 1 by default. */
  firstNodeId?: number;
  /** Each is `name` or `name:partitions`. */
  topics?: string[];
  /** A YAML file with topics, users and schemas. */
  resources?: string;
  /** Options of the brokers. */
  options?: Record<string, string | number | boolean>;
  /** What is removed between the tests that share the cluster, `records` by default. With `none`, they may overlap. */
  reset?: "records" | "none";
  /** Topics that keep their records between tests, and in `resetRecords`. */
  keepTopics?: string[];
}

/** A test's turn on a shared cluster. */
export interface Turn {
  /** Lets the next test begin. For a failed test, it first prints the log since the turn began, and the report. */
  end(outcome?: { failed?: boolean }): Promise<void>;
}

export interface Barnabas {
  /** The addresses of the brokers, separated by commas. */
  readonly bootstrapServers: string;
  readonly brokers: string[];
  /** Empty if the cluster has no registry. */
  readonly schemaRegistryUrl: string;
  readonly controlUrl: string;
  /** The log of the brokers so far. Empty if this object did not start the cluster. */
  readonly log: string;
  /** Describes topics, groups, refused requests and faults, or says why that is not possible. */
  report(): Promise<string>;
  /** Ends the cluster, and removes its data. A cluster that this object did not start keeps running. */
  close(): Promise<void>;
  /** Runs one of the tests that share this cluster, between `beginTest` and the end of its turn. */
  run<T>(test: Test<T>, options?: Abortable): Promise<T>;
  /**
   * Waits until no test of any process has the turn, and resets the records unless this is the cluster's first test.
   * The signal ends only this wait. This is for the hooks of other runners.
   */
  beginTest(options?: { signal?: AbortSignal }): Promise<Turn>;
  /** Removes records, lag, open transactions and faults. Running clients survive this. */
  resetRecords(): Promise<void>;
  /** Removes everything that the start did not create. Clients must be created again. */
  reset(): Promise<void>;
  /** Waits until the next record will reach the group. */
  waitForStable(group: string, wait?: Wait & { members?: number }): Promise<void>;
  /** Waits until the group has committed all records of the topics. */
  waitForConsumed(group: string, topics: string[], wait?: Wait): Promise<void>;
  /** Waits until the topic has at least so many committed records. */
  waitForRecords(topic: string, count: number, wait?: Wait): Promise<void>;
  /** Waits until a fault has affected so many requests. */
  waitForHits(fault: number, count: number, wait?: Wait): Promise<void>;
  /** Injects a fault, and returns its id. */
  addFault(rule: Fault): Promise<number>;
  clearFaults(): Promise<void>;
  /** The latest requests of clients. */
  requests(match?: Match): Promise<Record<string, unknown>[]>;
  /** Stops a broker. The first one has the id `firstNodeId`. */
  stopNode(node: number, mode?: "orderly" | "crash" | "freeze"): Promise<void>;
  /** Starts a stopped broker, and waits until it is in sync. */
  startNode(node: number): Promise<void>;
  moveLeader(topic: string, partition: number, node: number): Promise<void>;
  /** Ages all stored data, and runs retention, compaction and expiry. */
  advanceClock(ms: number): Promise<void>;
  /** Removes the members with a client id from the group, or all members. */
  endSession(group: string, client?: string): Promise<void>;
  /** Sends any call of the control API, and returns the parsed response. */
  call(method: "GET" | "POST" | "DELETE", path: string, body?: object): Promise<any>;
}

export interface Wait {
  /** 30,000 by default. */
  timeoutMs?: number;
}

export interface Match {
  api?: string;
  node?: number;
  topic?: string;
  partition?: number;
  group?: string;
  transactional_id?: string;
  client?: string;
}

export interface Fault {
  match: Match;
  skip?: number;
  count?: number;
  error?: string;
  delay_ms?: number;
  throttle_ms?: number;
  disconnect?: "before" | "after";
}
