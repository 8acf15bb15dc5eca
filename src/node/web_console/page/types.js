// The responses of the broker. Offsets and timestamps of records are decimal strings, because a number of JavaScript
// rounds them. Null stands for a value that is not known.

/** @typedef {{time: number, warnings: string[]}} Sample `time` is monotonic, in milliseconds. */
/**
 * @typedef {{user: string?, login: "none" | "password" | "certificate", readOnly: boolean, hasControls: boolean,
 *   hasRegistry: boolean, takesTokens: boolean, node: number?, clusterId: string?, version: string,
 *   hasMirrors: boolean, refusal: string?}} Session
 */
/** @typedef {{id: number, rack: string?, state: "running" | "unreachable" | "fenced"}} Broker */
/** @typedef {{path: string, totalBytes: number, freeBytes: number, logBytes: number}} Disk */
/** @typedef {{id: number, state: string, lag: number?, silentMs: number?}} Voter */
/** @typedef {{index: number, leader: number?, replicas: number[], isr: number[], belowMinimum: boolean}} Placement */
/**
 * @typedef {Sample & {controller: number?, voters: Voter[] | null, belowMinimum: number, backup?: {ageMs: number?} | null,
 *   hasController: boolean, topics: number, partitions: number, groups: number?, offline: number,
 *   underReplicated: number, troubled: (Placement & {topic: string})[],
 *   brokers: (Broker & {address: string?, replicas: number, leaders: number, disks: Disk[]})[]}} Cluster
 */
/**
 * @typedef {{name: string, internal: boolean, partitions: number, replicas: number, records: number?, bytes: number?,
 *   written: number?, offline: number, underReplicated: number, belowMinimum: number}} TopicRow
 */
/** @typedef {Placement & {start: string?, end: string?, bytes: number?, remoteBytes: number?}} Partition */
/**
 * Where `lag` is unknown, `lagAtLeast` is the sum of the known partitions, and `uncommitted` counts the partitions that
 * may have records but have no offset of the group.
 * @typedef {{id: string, kind: string, state: string, lag: number?, lagAtLeast?: number | null,
 *   uncommitted?: number, losses: Losses?}} GroupRow
 */
/**
 * @typedef {{overtaken?: number, skipped?: number, skippedAt?: number, remainingMs?: number, near?: boolean,
 *   alarming?: boolean, lacksLogs?: boolean, lacksForecasts?: boolean}} Losses
 */
/**
 * @typedef {Sample & {name: string, id: string, internal: boolean, compacted: boolean,
 *   onlyCompacted: boolean, tiered: boolean, copyOf: string?,
 *   brokers: Broker[], partitions: Partition[], groups: GroupRow[]}} Topic
 */
/** @typedef {{name: string, state: string, source: string, behind: number?, delayMs: number?, missed: number?}} MirroredTopic */
/** @typedef {{id: string, topic: string, behind: number, delayMs: number?, hasMembers: boolean, problem: string}} MirroredGroup */
/** @typedef {{name: string, value: string?, own: boolean, sensitive: boolean, source?: string, readOnly?: boolean}} Option */
/**
 * @typedef {{principal: string, host: string, permission: string, operation: string, kind: string, pattern: string,
 *   name: string}} Acl
 */
/**
 * @typedef {{hasAuthorizer: boolean, isOpenWithoutAcls: boolean, acls: Acl[], superUsers: string[]?,
 *   users: {name: string, mechanisms: string[]}[]}} Access
 */
/** @typedef {{after: number?, old: string?, new: string, existing: number?, compatible: boolean, problems: string[]}} Verdict */
/** @typedef {{topic: string, index: number}} TopicPartition */
/** @typedef {{id: string, clientId: string, host: string}} Member */
/**
 * @typedef {{at: number, durationMs: number?, epoch: number?, reason: string, member: Member?,
 *   late: (Member & {waitedMs: number, removed: boolean})[]}} Rebalance
 */
/**
 * @typedef {Sample & GroupRow & {protocol: string, assignor: string?, rebalances: Rebalance[], seesAllTopics: boolean,
 *   members: (Member & {instanceId: string?, assignment: TopicPartition[]})[] | null,
 *   partitions: (TopicPartition & {committed: string?, start: string?, end: string?, lag: number?,
 *     losses: Losses?})[]}} Group
 */
/** @typedef {TopicPartition & {from: string?, to: string, start: string, end: string}} OffsetChange */
/** @typedef {{index: number, next: string, end: string}} Range */
/**
 * @typedef {{size: number, base64: string, encoding?: string, schema?: string, message?: string, decoded?: string,
 *   undecoded?: string}} Data
 */
/**
 * @typedef {{partition: number, offset: string, timestamp: string, key: Data?, value: Data?,
 *   headers: {name: string, value: Data?}[], cut: boolean,
 *   transaction: "committed" | "aborted" | "open" | null}} KafkaRecord
 */
/**
 * @typedef {{perSecond: number, bytes: number, records: number, compressionRatio: number, codecs: string[],
 *   advice: string[]}} Batches
 */
/**
 * @typedef {{topic: string, since: number, until: number, records: number, readRecords: number, fetchedBytes: number,
 *   complete: boolean, hotPartition: {index: number, share: number}?, heaviestKeyShare: number?, explanation: string?,
 *   batches: Batches?}} Analysis
 */
/**
 * @typedef {{key: Data?, records: number, recordShare: number, byteShare: number, partition: number,
 *   partitionShare: number, partitions: number}} HeavyKey
 */
/** @typedef {{cursor: Range[], warnings: string[]}} Position */
/**
 * @typedef {{node: number, host: string, user: string, listener: string, clientId: string?, library: string?,
 *   libraryVersion: string?, connections: number, since: number?}} Client
 */
/**
 * @typedef {{node: number, at: number, count: number, api: string?, error: string?, reason: string, host: string,
 *   user: string, clientId: string?, topic: string?, group: string?}} Refusal
 */
/**
 * @typedef {{name: string, versions: number[], version: number, id: number | string, type: string, schema: string,
 *   references: {name: string, subject: string, version: number}[], compatibility: string?}} Subject
 */
/**
 * @typedef {{id: number, match: Record<string, string | number>, hits: number, count?: number, skip?: number,
 *   error?: string, delay_ms?: number, throttle_ms?: number, disconnect?: string}} Fault
 */
/**
 * The response of each call.
 * @typedef {{
 *   session: Session, login: {session: string}, logout: {}, cluster: Cluster,
 *   topics: Sample & {topics: TopicRow[]}, topic: Topic, "topic-options": {options: Option[]},
 *   "set-topic-options": {}, "create-topic": {}, "empty-topic": {}, "delete-topic": {},
 *   groups: Sample & {groups: (GroupRow & {protocol: string, topics: number})[], seesAllTopics: boolean}, group: Group,
 *   "plan-reset": {hasMembers: boolean, changes: OffsetChange[]}, "reset-offsets": {}, "delete-group": {},
 *   newest: Position & {records: KafkaRecord[], losses: string[]}, seek: Position,
 *   records: Position & {records: KafkaRecord[], losses: string[], scannedBytes: number, scannedRecords: number,
 *     times: Record<number, number>, span: number?, unreadable: string?},
 *   "analyze-topic": Analysis & {keys: HeavyKey[], warnings: string[]},
 *   "analyze-topics": {topics: Analysis[], omitted: number, warnings: string[]},
 *   "producer-schema": {schema: {id: number, type: string, messages: string[]}?}, rights: {allowed: string[]},
 *   produce: {partition: number, offset: string}, subjects: {subjects: string[]}, subject: Subject,
 *   "check-schema": Verdict, "register-schema": {id: number, version: number}, "add-partitions": {},
 *   "schema-sample": {sample: {text: string, problem: string?}?}, "set-compatibility": {}, "delete-subject": {},
 *   access: Access, "create-acls": {}, "delete-acl": {}, "set-password": {}, "delete-user": {},
 *   "user-rights": {unrestricted: boolean, omittedHosts: number,
 *     rights: {host: string?, kind: string, name: string, prefix: boolean, allowed: string[]}[]},
 *   "broker-options": {options: Option[]}, "set-broker-options": {},
 *   mirror: {topics: MirroredTopic[], groups: MirroredGroup[], problems: string[]},
 *   clients: {warnings: string[], omitted: number, clients: Client[]},
 *   refusals: {warnings: string[], refusals: Refusal[]},
 * }} Calls
 */

export {};
