//go:build integration

package oversize

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors/doorstest"
)

// TestDensestValidRequests: the checks must pass the requests with the most elements that the manual allows.
func TestDensestValidRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := plan{Cluster: doorstest.Start(t)}
		p.prepare(t)

		row := func(id int) string {
			return fmt.Sprintf(`{"id":%d,"tags":[%s0]}`, id, repeated("0,", client.MaxValueLen-32))
		}
		put := func(id int) string { return `{"op":"table.put","table":"t","record":` + row(id) + "}" }
		getMany := `{"op":"table.get_many","table":"t","keys":[` + strings.Repeat("[9],", 4999) + "[9]]}"
		for _, r := range [][3]string{
			{"POST", "/v1/txn", `{"then":[` + put(1) + "," + put(2) + "," + put(3) + "]}"},
			{"PUT", "/v1/tables/t/records", "[" + row(1) + "," + row(2) + "," + row(3) + "]"},
			{"PUT", "/v1/tables/t/records", "[" + strings.Repeat(`{"id":4},`, 999) + `{"id":4}]`},
			{"POST", "/v1/view", `{"reads":[` + strings.Repeat(getMany+",", 3) + getMany + "]}"},
			{"POST", "/v1/txn", `{"keyspace":"k","then":[{"op":"put","key":"a","value":"` + strings.Repeat(`\u0000`, client.MaxValueLen) + `"}]}`},
		} {
			assert.Regexp(t, "^2", p.do(t, simnet.HTTPClient(t), r[0], r[1], r[2]), "%.100s", r)
		}

		ks := p.DB.Keyspace("k")
		key := func(i int) []byte { return binary.BigEndian.AppendUint16([]byte("/"), uint16(i)) }
		var full client.Batch
		for i := range 28_000 {
			full.Put(key(i), nil, client.IfAbsent())
		}
		require.Greater(t, full.Size(), client.MaxBatchBytes*95/100)
		_, err := ks.Apply(t.Context(), ks.Group([]byte("/")), &full)
		require.NoError(t, err)
	})
}
