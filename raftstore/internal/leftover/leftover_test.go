package leftover

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

func TestKeyRecords(t *testing.T) {
	barrier := hlc.FromTime(time.Unix(1e9, 0))
	for _, at := range []hlc.Timestamp{barrier.Add(-time.Second), barrier.Add(time.Second)} {
		old, body := at < barrier, storefmt.MustMarshal
		task := func(state locuspb.Task_State) keyrecord.Record {
			return keyrecord.Record{Kind: keyrecord.Task, Due: at.Add(time.Hour), Body: body(&locuspb.Task{State: state})}
		}
		message := func(m *locuspb.Message) keyrecord.Record {
			return keyrecord.Record{Kind: keyrecord.Outbox, Body: body(m)}
		}
		for name, tt := range map[string]struct {
			rec  keyrecord.Record
			left bool
		}{
			"finished task":            {task(locuspb.Task_DONE), old},
			"waiting task":             {task(locuspb.Task_WAITING), false},
			"lock":                     {keyrecord.Record{Kind: keyrecord.Lock, Revision: uint64(at)}, old},
			"writes of a transaction":  {message(&locuspb.Message{Unlock: &locuspb.Unlock{Commit: uint64(at)}}), old},
			"delete that arrived late": {*locks.Deleted(nil, at, at.Add(time.Minute)), old},
			"message":                  {message(&locuspb.Message{Function: "f"}), false},
			"receipt":                  {keyrecord.Record{Kind: keyrecord.Receipt, ID: binary.BigEndian.AppendUint64(nil, uint64(at))}, old},
			"backlog":                  {keyrecord.Record{Kind: keyrecord.Backlog}, true},
		} {
			s := Survey{Barrier: barrier, TaskKept: time.Hour}
			require.NoError(t, s.Add(storefmt.RecordKey(keyrecord.EncodeKey(tt.rec.Kind, []byte("key"), tt.rec.ID)), tt.rec.EncodeValue()), name)
			require.Equal(t, tt.left, s.Until != 0, name)
			require.Equal(t, name == "backlog", s.Backlog, name)
		}
	}
}
