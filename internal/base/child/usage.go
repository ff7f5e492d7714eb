package child

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

// FamilyCPU returns the CPU time of some processes and of their children, running or ended, for servers that fork. It returns
// 0 if the system does not report it.
func FamilyCPU(pids ...int) (total time.Duration) {
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		stat, _ := os.ReadFile(file) // a process that has just ended has no fields
		f := statFields(string(stat))
		if len(f) < 15 {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if parent, _ := strconv.Atoi(f[1]); slices.Contains(pids, pid) || slices.Contains(pids, parent) {
			for _, field := range f[11:15] { // utime, stime, cutime and cstime
				ticks, _ := strconv.ParseInt(field, 10, 64)
				total += time.Duration(ticks) * tick
			}
		}
	}
	return total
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

// statFields returns the fields of proc_pid_stat(5) from the third on. The name in field 2 may contain spaces and brackets.
func statFields(stat string) []string {
	return strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
}

// cpuTime adds the fields utime and stime, which are 14 and 15.
func cpuTime(stat string) (time.Duration, bool) {
	f := statFields(stat)
	if len(f) < 13 {
		return 0, false
	}
	user, err1 := strconv.ParseInt(f[11], 10, 64)
	system, err2 := strconv.ParseInt(f[12], 10, 64)
	return time.Duration(user+system) * tick, err1 == nil && err2 == nil
}
