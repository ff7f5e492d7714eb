package storesim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
)

// standing runs a trigger, a window job (windows.go) and a schedule. The first two follow the writes to some source keys
// (followers.go). The trigger notes each change in a log of the key's group, and by a message in a copy in another one. In the end
// both must list the versions of the key, in order (rules Y1, Y2 and Y6). The schedule notes each run (rule Y7).
type standing struct {
	r               *run
	cl              *Client
	sources         [][]byte
	trigger, window *followedJob
	deadline        hlc.Timestamp // of the newest grant
	writing         bool          // both jobs have begun everywhere, and so has the client
	underWay        int           // writes
	// goal is above all writes that must be handled; 0 while the client writes.
	goal hlc.Timestamp
	// stopped: the jobs have passed the goal, and get no more grants.
	stopped bool
	// delivered has the puts whose parts are known to have reached their windows.
	delivered map[string]bool

	tick raftstore.Tick
	// ran is the newest time that a step of the schedule has told. runs is what its progress says in the end; -1: not read yet.
	ran  hlc.Timestamp
	runs int
}

// Functions: noteChange is the trigger's, noteText that of its messages, and noteRun the schedule's.
const (
	noteChange = "note change"
	noteText   = "note text"
	noteRun    = "note run"
)

const (
	schedulePeriod = 20 * time.Second
	// writeTime bounds the time in which a write can still arrive after its client has given up.
	writeTime = 15 * time.Second
)

// note evaluates the functions of standing jobs. The argument of noteChange is the name of the change and the key of the copy.
func note(call *locuspb.CallRequest, tx raftstore.Tx) error {
	key, text := call.Key, call.Argument
	switch call.Function {
	case noteRun:
		id := tx.CallID()
		text = fmt.Appendf(nil, "%x", id[:4])
	case noteChange:
		var to []byte
		text, to, _ = bytes.Cut(text, []byte(" "))
		if err := tx.(raftstore.Sender).Send(&locuspb.Message{Key: to, Function: noteText, Argument: text}); err != nil {
			return err
		}
		key = logOf(key)
	}
	old, _, err := tx.Get(key)
	if err != nil {
		return err
	}
	return tx.Put(key, slices.Concat(old, text, []byte(" ")), 0)
}

func logOf(source []byte) []byte { return append(bytes.Clone(source), "-log"...) }

func (s *standing) copyOf(source int) []byte {
	return layout.Encode(fmt.Appendf(nil, "key-%02d-copy", len(s.sources)-1-source))
}

// sourceOf returns the number of a source key; -1 for other keys.
func (s *standing) sourceOf(key []byte) int {
	return slices.IndexFunc(s.sources, func(source []byte) bool { return bytes.Equal(source, key) })
}

// changeName names the change of a source key.
func changeName(source int, ts hlc.Timestamp) string { return fmt.Sprintf("%d@%x", source, uint64(ts)) }

func (s *standing) argumentOf(c *locuspb.Change) []byte {
	source := s.sourceOf(c.Key)
	return append([]byte(changeName(source, hlc.Timestamp(c.Timestamp))+" "), s.copyOf(source)...)
}

// concerns reports whether a job handles a change. It also checks that a change names the trigger if, and only if, that made it.
func (s *standing) concerns(job *followedJob, c *locuspb.Change) bool {
	if bytes.Equal(c.Job, s.trigger.name) != bytes.HasSuffix(c.Key, []byte("-log")) {
		s.r.c.violate(fmt.Errorf("Y6: the change of %q at %s names the job %q", c.Key, hlc.Timestamp(c.Timestamp), c.Job))
	}
	return s.sourceOf(c.Key) >= 0 && (job == s.trigger || !c.Deleted)
}

func (r *run) startStanding() {
	s := &standing{r: r, cl: NewClient(r.c, 9997, 0, 0, nil, nil), delivered: make(map[string]bool), runs: -1}
	s.cl.busy = true
	for i := range r.Keys {
		s.sources = append(s.sources, layout.Encode(fmt.Appendf(nil, "key-%02d-source", i)))
	}
	s.trigger = &followedJob{name: []byte("trigger"), followers: make(map[followerKey]*follower), wanted: 1}
	s.window = &followedJob{name: []byte("window"), followers: make(map[followerKey]*follower), wanted: 1}
	s.tick = raftstore.Tick{
		Job: []byte("schedule"), Key: layout.Encode([]byte("key-01-runs")), Created: s.now(), Task: &locuspb.Task{Function: noteRun},
		Next: func(after hlc.Timestamp) hlc.Timestamp {
			return hlc.FromTime(after.Time().Truncate(schedulePeriod).Add(schedulePeriod))
		},
	}
	s.ran = s.tick.Created
	r.c.standing = s
	s.work()
}

// now is the world's time.
func (s *standing) now() hlc.Timestamp { return hlc.FromTime(epoch.Add(s.r.c.W.Now())) }

// grant returns the deadline of a step.
func (s *standing) grant() hlc.Timestamp {
	s.deadline = max(s.deadline, s.now().Add(s.r.c.W.Between(300*time.Millisecond, 5*time.Second)))
	return s.deadline
}

// work does what the nodes do for the jobs, again and again, until their progress is removed.
func (s *standing) work() {
	w, past := s.r.c.W, s.now().Add(-time.Second) // no clock that is right is behind it
	for _, job := range []*followedJob{s.trigger, s.window} {
		if s.stopped {
			s.forget(job)
			continue
		}
		s.eachLed(jobSpan, func(n *Node, desc *topology.Descriptor) { s.follow(job, n, desc) })
		if job.wanted > job.watermark && job.wanted < past {
			s.survey(job, past)
		}
	}
	s.eachLed(keys.KeySpan(s.tick.Key), func(n *Node, desc *topology.Descriptor) { s.schedule(n, desc, past) })
	if !s.writing && s.trigger.watermark != 0 && s.window.watermark != 0 {
		s.writing = true
		s.write()
	}
	if s.goal == 0 && !s.r.chaos && s.underWay == 0 {
		s.goal = s.now().Add(writeTime)
		s.trigger.wanted, s.window.wanted = s.goal, s.goal.Add(windowSize+windowLateness)
	}
	s.stopped = s.stopped || s.goal != 0 && s.trigger.watermark >= s.goal && s.window.watermark >= s.goal.Add(windowSize+windowLateness)
	if !s.forgotten() {
		w.After(w.Between(100*time.Millisecond, 3*time.Second), "standing jobs", s.work)
	}
}

// write puts or deletes some sources in quick succession, from time to time.
func (s *standing) write() {
	w := s.r.c.W
	if !s.r.chaos || s.r.c.lull.postpones(s.write) {
		return
	}
	m := &locuspb.Mutation{Key: s.sources[w.Rand.IntN(len(s.sources))], Delete: w.Chance(0.2)}
	req := &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{m}}}}
	s.underWay++
	_, err := s.cl.core.Submit(w.Now(), clientcore.Op{Request: req, Deadline: w.Now() + 20*time.Second, Tag: func(clientcore.Done) { s.underWay-- }})
	if err != nil {
		s.r.c.violate(err)
		return
	}
	s.cl.effects()
	w.After(w.Between(0, []time.Duration{time.Millisecond, 20 * time.Millisecond, time.Second, 25 * time.Second}[w.Rand.IntN(4)]), "source", s.write)
}

// schedule takes a step of the schedule, mostly when it is due. In the end it reads the number of runs.
func (s *standing) schedule(n *Node, desc *topology.Descriptor, past hlc.Timestamp) {
	c, tick := s.r.c, s.tick
	switch {
	case s.stopped && s.runs < 0 && past > s.deadline:
		n.Store.Progress(desc.ID, tick.Job, keys.KeySpan(tick.Key), past, func(p raftstore.Progress, err error) {
			if err == nil {
				s.runs = int(p.Visited)
			}
		})
	case !s.stopped && (s.now() >= tick.Next(s.ran) || c.W.Chance(0.1)):
		tick.Deadline = s.grant()
		behind := n.suspended // a step by a clock that has stood still finds the schedule due later
		n.Store.Fire(desc.ID, &tick, func(last hlc.Timestamp, err error) {
			if err != nil {
				return
			}
			if tick.Next(last) <= past && !behind {
				c.violate(fmt.Errorf("Y7: a step after %s has left a schedule that last ran at %s", past, last))
			}
			if last != s.ran && tick.Next(last) == tick.Next(s.ran) {
				c.violate(fmt.Errorf("Y7: a schedule has run at %s and at %s", s.ran, last))
			}
			s.ran = max(s.ran, last)
		})
	}
}

// forget removes a job's progress.
func (s *standing) forget(job *followedJob) {
	s.eachLed(jobSpan, func(n *Node, desc *topology.Descriptor) {
		n.Store.Forget(desc.ID, job.name, jobSpan, s.deadline, func(part keys.Span, err error) {
			if err == nil {
				job.forgot = append(job.forgot, part)
			}
		})
	})
}

func (s *standing) forgotten() bool {
	return s.runs >= 0 && tiled(s.trigger.forgot, jobSpan) && tiled(s.window.forgot, jobSpan)
}

// idle says whether the jobs have ended, and no window is left. The run may have none.
func (s *standing) idle() bool {
	if s == nil {
		return true
	}
	idle := s.forgotten()
	s.eachLed(jobSpan, func(n *Node, desc *topology.Descriptor) {
		idle = idle && !hasRecords(n.eng, keyrecord.KindSpan(keyrecord.Window, desc.Span))
	})
	return idle
}

// optional says whether a job may lack a change.
func (s *standing) optional(job *followedJob, source int, ts hlc.Timestamp) bool {
	return s.goal != 0 && ts > s.goal || job.mayLack(s.sources[source], ts)
}

// notes returns what the newest version of a key lists.
func (s *standing) notes(key []byte) []string {
	list := s.r.c.versions[string(key)]
	if len(list) == 0 {
		return nil
	}
	return strings.Fields(list[len(list)-1].value)
}

// check compares what the jobs have done with the versions of the sources.
func (s *standing) check() error {
	if s == nil {
		return nil
	}
	for i, source := range s.sources {
		var due []string
		log, copied := s.notes(logOf(source)), s.notes(s.copyOf(i))
		for _, v := range s.r.c.versions[string(source)] {
			if name := changeName(i, v.ts); !s.optional(s.trigger, i, v.ts) || slices.Contains(log, name) {
				due = append(due, name)
			}
		}
		if !slices.Equal(log, due) || !slices.Equal(copied, due) {
			return fmt.Errorf("Y1: %q has the changes %v; the trigger has noted %v, and its messages %v", source, due, log, copied)
		}
		s.r.c.Stats.TriggeredChanges += uint64(len(due))
	}
	runs := s.notes(s.tick.Key)
	if len(runs) != s.runs || len(slices.Compact(slices.Sorted(slices.Values(runs)))) != s.runs {
		return fmt.Errorf("Y7: a schedule was due %d times, and has the runs %v", s.runs, runs)
	}
	s.r.c.Stats.ScheduledRuns += uint64(s.runs)
	return s.checkWindows()
}
