//go:build integration

package conformance

import (
	"os"
	"os/exec"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
)

// abandonWrites gives up writes on a socket while their node is frozen for 2 s, and prints how many took effect. That is
// too short for the node to notice the pause, and the cancellations reach it after the writes.
const abandonWrites = `
import assert from "node:assert/strict";
import { subscribe } from "node:diagnostics_channel";
import { setTimeout } from "node:timers/promises";
import { Locus } from "@locuskv/client";

let requests = 0;
subscribe("http.client.request.start", () => requests++);
const keys = new Locus().keyspace();
for (let before = -1; before !== requests; await keys.put("warm", "")) before = requests;

const [pid, before] = [Number(process.argv[1]), requests];
process.kill(pid, "SIGSTOP");
await setTimeout(200);
await Promise.all(Array.from({ length: 50 }, (_, i) => {
  const write = keys.put("late/" + i, "", { signal: AbortSignal.timeout(200) });
  return assert.rejects(write, { code: "aborted", outcome: "unknown" });
}));
assert.equal(requests, before, "the writes have used the socket");
await setTimeout(1600);
process.kill(pid, "SIGCONT");

for (let i = 0; i < 20; i++) await keys.put("later", "");
let late = 0;
for await (const _ of keys.scan({ prefix: "late/" })) late++;
console.log(late);
`

func TestAbandonedWritesDoNotRunLate(t *testing.T) {
	app := installed(t, "app")
	c := clustertest.New(t, cluster.Options{Binary: os.Getenv("LOCUS_BINARY")}, false)
	require.NoError(t, c.Start(t.Context(), 1))
	program := exec.CommandContext(patiently(t), "node", "--input-type=module", "-e", abandonWrites, strconv.Itoa(c.PIDs()[0]))
	program.Env = append(cluster.Environment(), "LOCUS_URL=http://"+c.Nodes()[0].Block().HTTP)
	program.Dir, program.Stderr = app, t.Output()
	late, err := program.Output()
	require.NoError(t, err)
	require.Equal(t, "0\n", string(late))
}
