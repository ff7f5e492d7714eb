// The types of cluster.json and app.json, whose fields state.go, ranges.go, jobs.go and app.go describe.

/**
 * @typedef {object} ClusterState
 * @property {string} cluster
 * @property {number} store
 * @property {string} version
 * @property {string} missing
 * @property {{about: string, lines: string[]}[]} warnings
 * @property {string[]} survives
 * @property {string[] | null} moves
 * @property {{store: number, seconds: number} | null} local
 * @property {number} ranges
 * @property {Member[]} nodes
 * @property {{store: number, role?: string}[][]} placements
 * @property {Keyspace[]} keyspaces
 * @property {FunctionVersion[]} functions
 * @property {Job[]} jobs
 * @property {number[]} silent
 */

/**
 * @typedef {{damaged: number[], unclear: number[], equal: number, unchecked: number, oldest: number}} Checks
 * @typedef {Record<"store" | "used" | "data" | "available" | "capacity" | "clock" | "heartbeat", number>
 *   & Record<"state" | "zone" | "region" | "address" | "http" | "version", string>
 *   & Record<"draining" | "leaving" | "full" | "clock_off" | "unheard", boolean> & {checks: Checks | null}} Member
 */

/**
 * The page adds title, own, load and size.
 * @typedef {Record<"id" | "bytes" | "records" | "requests" | "leader" | "placed" | "state", number[]>
 *   & {name: string, hash: boolean, start: string[], title: string, own: boolean, load: number, size: number, quota: number}} Keyspace
 */

/**
 * The page adds rate, and busy: the seconds that calls have run per second.
 * @typedef {Record<"version" | "calls" | "seconds" | "rate" | "busy", number>
 *   & {name: string, active: boolean, failures?: Record<string, number>}} FunctionVersion
 */

/**
 * @typedef {Record<"id" | "owner" | "keyspace" | "work" | "state" | "trouble", string>
 *   & Record<"visited" | "total" | "changed" | "skipped", number> & {ended: boolean}} Job
 */

/**
 * @template T
 * @typedef {{items: T[], more: boolean, problem: string}} Part
 */

/**
 * @typedef {Record<"function" | "key" | "error", string> & {due: number}} Task
 * @typedef {Record<"name" | "table" | "state", string> & Record<"visited" | "changed", number>
 *   & {row?: string, error?: string, waits_for?: string}} Migration
 * @typedef {object} App
 * @property {string} module
 * @property {boolean} unfinished
 * @property {string[] | null} outages
 * @property {Record<string, {key: string[], fields?: string[]}>} tables
 * @property {{name: string, kind: string, paused: boolean}[]} functions
 * @property {Part<{function: string, time: number, store: number, message: string, lines: string[] | null}>} errors
 * @property {number[] | null} silent
 * @property {Part<Task>} later
 * @property {Part<Task>} dead
 * @property {Part<Migration>} migrations
 */

export {};
