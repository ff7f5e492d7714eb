package features

import (
	"encoding/binary"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// Rule D15: a get uses the lease if it comes with the clock of another machine, and asks a quorum otherwise.
func TestD15OnlyAClockSparesTheQuorum(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.put("v")
		ranges, err := w.ks.Ranges(w.ctx)
		require.NoError(t, err)
		leads := func(n *locustest.Node) bool { return n.StoreID() == uint64(ranges[0].Leaseholder) }
		node := w.Nodes[slices.IndexFunc(w.Nodes, leads)]
		web, url := simnet.HTTPClient(t), "http://"+node.HTTPAddr()

		const gets = 50
		rounds := func(get func()) int {
			before := readRounds(t, web, url)
			for range gets {
				get()
			}
			return readRounds(t, web, url) - before
		}
		require.Less(t, rounds(func() {
			_, err := w.ks.Get(w.ctx, []byte("a"))
			require.NoError(t, err)
		}), gets/5, "from Go")

		ws, _, err := websocket.Dial(w.ctx, url+callframe.Path, &websocket.DialOptions{HTTPClient: web})
		require.NoError(t, err)
		defer func() { _ = ws.CloseNow() }()
		receive := func() []byte {
			_, message, err := ws.Read(w.ctx)
			require.NoError(t, err)
			return message[callframe.PrefixLen:]
		}
		receive()
		getOnSocket := func(message []byte) {
			message = callframe.Frame{Head: []byte("GET /v1/kv/data?key=a")}.Append(message)
			require.NoError(t, ws.Write(w.ctx, websocket.MessageBinary, message))
			var body, frames []byte
			for part := (callframe.Frame{}); part.Status == 0; {
				if len(frames) == 0 { // the frames of a reply can be in several messages
					frames = receive()
				}
				part, frames, err = callframe.Cut(frames)
				require.NoError(t, err)
				body = append(body, part.Body...)
			}
			require.Equal(t, "v", string(body))
		}
		require.Less(t, rounds(func() {
			now := binary.BigEndian.AppendUint64(nil, uint64(simnet.Machine(t).Monotonic()))
			getOnSocket(callframe.Frame{ID: callframe.ClockID, Body: append(now, "another machine"...)}.Append(nil))
		}), gets/5, "on a socket with a clock")
		require.GreaterOrEqual(t, rounds(func() { getOnSocket(nil) }), gets, "on the same socket without a clock")
	})
}

var readRoundsLine = regexp.MustCompile(`(?m)^locus_read_rounds_total (\d+)$`)

func readRounds(t *testing.T, web *http.Client, url string) int {
	resp, err := web.Get(url + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	rounds, err := strconv.Atoi(string(readRoundsLine.FindSubmatch(text)[1]))
	require.NoError(t, err)
	return rounds
}
