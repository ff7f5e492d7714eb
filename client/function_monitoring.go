package client

import (
	"context"
	"encoding/hex"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api/locuspb"
)

// LoggedCall has what one function call, or one part of a range function's run, has logged.
type LoggedCall struct {
	Node    StoreID
	Time    time.Time // when the call ended, by the node's clock
	Version uint32    // version of the function; 0: native
	Range   RangeID   // the range that the call ran on; 0: none
	// Keyspace and Key are what the function was called on, and ID identifies the call: 48 hexadecimal digits, the
	// last 16 of which are its number in the session. For a call with a RequestID the first 32 digits are those of
	// the id. All three are empty for a call that touched no key.
	Keyspace string
	Key      []byte
	ID       string
	Lines    []string
	Error    string // the error that the call failed with; empty: it succeeded
	// Missing is the number of calls between the node's previous one and this one whose logs it has deleted already.
	Missing uint64
	// Failure is the kind of Error, as in FunctionStats.Errors: "function" if the function returned it, "trap" for a
	// panic, and so on. It is empty without an error, and for calls on nodes of earlier releases.
	Failure string
	// Function is the name of the function. It is empty for calls on nodes of earlier releases.
	Function string
}

// FunctionLog is a part of the log of a function or an app, collected from all nodes.
type FunctionLog struct {
	Calls  []LoggedCall // sorted by Time
	More   bool         // more calls are available now
	Silent []StoreID    // nodes that did not answer, whose calls are missing

	next  []*locuspb.LogPosition
	ofApp bool
}

// FunctionLog returns what the latest calls of a function have logged, and the errors that calls failed with, on all
// nodes. A node keeps 256 KiB per function, in memory only, so a restart deletes its log. Successes and each kind of failure
// have an equal claim to that, so frequent outcomes do not push out rare ones. after is the result of an
// earlier call, to continue from there; nil begins with the oldest calls. To follow a log, call it repeatedly:
//
//	var log *client.FunctionLog
//	for err == nil {
//		if log, err = db.FunctionLog(ctx, "transfer", log); err == nil {
//			show(log.Calls)
//			time.Sleep(time.Second)
//		}
//	}
func (db *DB) FunctionLog(ctx context.Context, name string, after *FunctionLog) (*FunctionLog, error) {
	return db.readLog(ctx, &locuspb.FunctionLogRequest{Name: name}, after)
}

// AppLog is FunctionLog for all functions of an app, including those that were removed. The nodes of earlier releases
// count as Silent. The log of an app that does not exist is empty.
func (db *DB) AppLog(ctx context.Context, app string, after *FunctionLog) (*FunctionLog, error) {
	return db.readAppLog(ctx, &locuspb.FunctionLogRequest{Name: app + ":*"}, after)
}

// AppErrors returns the part of AppLog that has the latest failure of each kind, for each function and node. The result
// cannot be continued.
func (db *DB) AppErrors(ctx context.Context, app string) (*FunctionLog, error) {
	return db.readAppLog(ctx, &locuspb.FunctionLogRequest{Name: app + ":*", LatestErrors: true}, nil)
}

// readAppLog is readLog with a check that the node has understood the request.
func (db *DB) readAppLog(
	ctx context.Context, req *locuspb.FunctionLogRequest, after *FunctionLog,
) (*FunctionLog, error) {
	log, err := db.readLog(ctx, req, after)
	misunderstood := err == nil && !log.ofApp
	if misunderstood || errors.As(err, new(*FunctionNotFoundError)) {
		return nil, &InvalidArgumentError{
			Reason: "the node that was asked runs an older version, which returns logs only for one function at a time",
		}
	}
	return log, err
}

func (db *DB) readLog(ctx context.Context, req *locuspb.FunctionLogRequest, after *FunctionLog) (*FunctionLog, error) {
	if after != nil {
		req.After = after.next
	}
	m, err := call(ctx, db, true, func(ctx context.Context, c service) (*locuspb.FunctionLogResponse, error) {
		m, err := c.FunctionLog(ctx, req)
		if status.Code(err) == codes.Unimplemented {
			err = &InvalidArgumentError{Reason: "the node that was asked runs an older version, which does not keep the logs of functions"}
		}
		return m, err
	})
	if err != nil {
		return nil, public(err, nil)
	}
	log := &FunctionLog{More: m.More, Silent: idsOf[StoreID](m.Silent), next: m.Next, ofApp: m.OfApp}
	for _, c := range m.Calls {
		log.Calls = append(log.Calls, LoggedCall{
			Node: StoreID(c.StoreId), Time: time.UnixMilli(c.UnixMillis), Version: c.Version, Range: RangeID(c.RangeId),
			Keyspace: c.Keyspace, Key: c.Key, ID: hex.EncodeToString(c.CallId), Lines: c.Lines, Error: c.Error, Missing: c.Missing,
			Failure: c.Failure, Function: c.Function,
		})
	}
	return log, nil
}

// FunctionStats are the counters of one version of a function, added up over all nodes. Each node counts from its
// start.
type FunctionStats struct {
	Name    string // "(other)": functions that a node counts together, because it has run more than 1,000 versions
	Version uint32 // 0: native
	// Range is only set with ByRange. 0: work on no range (calls without a key, merging of results), or on ranges
	// that a node counts together because there are more than 1,024.
	Range RangeID
	Calls uint64 // executions; with Optimistic each attempt counts. For range functions: runs
	Parts uint64 // for range functions: parts of runs, each on one range
	// Errors counts failed calls and runs, and with ByRange failed parts, by kind: function (returned by the
	// function), trap, fuel, limit, permission, group, argument, deadline, other. Calls that were refused before the
	// function ran are not included.
	Errors                       map[string]uint64
	Fuel                         uint64
	Time                         time.Duration // execution time, including reads
	RecordsRead, BytesRead       uint64
	RecordsWritten, BytesWritten uint64 // puts and deletes of calls that succeeded
	// LeftHome counts the calls of a procedure or a view that did not finish in one range, by the reason in words.
	LeftHome map[string]uint64
}

// FunctionReport is the result of DB.FunctionStats.
type FunctionReport struct {
	Functions []FunctionStats // sorted by name, version and range
	Silent    []StoreID       // nodes that did not answer, whose counts are missing
}

// StatsOption is an option of DB.FunctionStats.
type StatsOption interface {
	applyStats(*locuspb.FunctionStatsRequest)
}

type byRange struct{}

func (byRange) applyStats(r *locuspb.FunctionStatsRequest) { r.ByRange = true }

// ByRange makes FunctionStats return separate counters for each range.
func ByRange() StatsOption { return byRange{} }

// FunctionStats returns the counters of a function or, with an empty name, of all functions, added up over all nodes.
// Each node counts from its start.
func (db *DB) FunctionStats(ctx context.Context, name string, opts ...StatsOption) (FunctionReport, error) {
	req := applyAll(opts, StatsOption.applyStats)
	req.Name = name
	m, err := call(ctx, db, true, rpc(service.FunctionStats, req))
	if err != nil {
		return FunctionReport{}, public(err, nil)
	}
	r := FunctionReport{Silent: idsOf[StoreID](m.Silent)}
	for _, f := range m.Functions {
		r.Functions = append(r.Functions, FunctionStats{
			Name: f.GetName(), Version: f.GetVersion(), Range: RangeID(f.GetRangeId()), Calls: f.GetCalls(), Parts: f.GetParts(), Errors: f.GetErrors(),
			Fuel: f.GetFuel(), Time: time.Duration(f.GetNanoseconds()), RecordsRead: f.GetRecordsRead(), BytesRead: f.GetBytesRead(),
			RecordsWritten: f.GetRecordsWritten(), BytesWritten: f.GetBytesWritten(), LeftHome: f.GetLeftHome(),
		})
	}
	return r, nil
}
