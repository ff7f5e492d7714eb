package child

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Usage is the resource usage of a process.
type Usage struct {
	// Anon is its anonymous resident memory in bytes. Mapped is the resident part of mapped files, which the kernel can
	// drop.
	Anon, Mapped int64
	// CPU is the total CPU time so far, in user and system mode.
	CPU time.Duration
}

// Add returns the sum of two usages.
func (u Usage) Add(v Usage) Usage { return Usage{u.Anon + v.Anon, u.Mapped + v.Mapped, u.CPU + v.CPU} }

// Usage returns the resource usage of the process. It returns false if the process does not run, or if the system does
// not report it, as on all systems except Linux.
func (p *Process) Usage() (Usage, bool) {
	if !p.Running() {
		return Usage{}, false
	}
	return UsageOf(p.PID())
}

// UsageOf returns the total Usage of any processes, which may include this one.
func UsageOf(pids ...int) (total Usage, ok bool) {
	for _, pid := range pids {
		kB, err1 := Counters(fmt.Sprintf("/proc/%d/status", pid), "RssAnon", "RssFile")
		stat, err2 := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		cpu, ok := cpuTime(string(stat))
		if err1 != nil || err2 != nil || !ok {
			return Usage{}, false
		}
		total = total.Add(Usage{kB[0] << 10, kB[1] << 10, cpu})
	}
	return total, true
}

// Counters returns the named numbers of a file in /proc whose lines look like "RssAnon:    1234 kB".
func Counters(file string, names ...string) ([]int64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	values := make([]int64, len(names))
	for i, name := range names {
		_, rest, _ := strings.Cut("\n"+string(text), "\n"+name+":")
		line, _, _ := strings.Cut(rest, "\n")
		if values[i], err = strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(line, "kB")), 10, 64); err != nil {
			return nil, fmt.Errorf("read %s from %s: %w", name, file, err)
		}
	}
	return values, nil
}

// LoadAverage returns the machine's load average over one minute, or "" if the system does not report it.
func LoadAverage() string {
	text, _ := os.ReadFile("/proc/loadavg")
	first, _, _ := strings.Cut(string(text), " ")
	return first
}

// tick is the unit of the times in /proc/PID/stat: USER_HZ is 100 on every Linux system that Go supports.
const tick = 10 * time.Millisecond

// cpuTime adds the fields utime and stime, which are 14 and 15 in proc_pid_stat(5). The name in field 2 may contain
// spaces and brackets, so the fields are counted after its closing bracket.
func cpuTime(stat string) (time.Duration, bool) {
	f := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(f) < 13 {
		return 0, false
	}
	user, err1 := strconv.ParseInt(f[11], 10, 64)
	system, err2 := strconv.ParseInt(f[12], 10, 64)
	return time.Duration(user+system) * tick, err1 == nil && err2 == nil
}
