// Package clients tries other programs' Redis clients on the door: go-redis, redis-py, node-redis, ioredis, keyv and
// redis-benchmark. It is a module of its own, so that Locus does not depend on them.
package clients
