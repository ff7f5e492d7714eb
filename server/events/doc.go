// Package events runs triggers, schedules and window jobs in one range, on the node that leads it.
//
//	Range.Changes --page--> Trigger: calls for each change ----+
//	                        Window: parts of groups and times --+--> Range.Follow: one entry with effects and frontier
//	the clock ------------> Schedule ------------------------------> Range.Fire: one entry with a task and its time
//
// What is in memory here may be lost at any time. The range makes each change and each due time take effect exactly
// once: it refuses a step unless that was made for the newest progress (rule Y1). The comment of package
// raftstore/internal/jobeval describes the whole protocol. This package decides when steps are taken and what they
// contain. It knows neither nodes nor grants, which package jobhost adds behind Range.
//
// Start reading at follower.go.
package events
