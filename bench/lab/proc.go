package lab

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTick is the unit of CPU times in /proc, 1/USER_HZ. USER_HZ is 100 on every Linux that Go runs on.
const clockTick = time.Second / 100

// CPUTime returns the user and system time that all threads of a process have spent.
func CPUTime(pid int) (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	return parseStat(stat)
}

// parseStat returns the sum of utime and stime, fields 14 and 15 of proc_pid_stat(5). The command name, field 2, is in
// parentheses and may itself contain spaces and parentheses.
func parseStat(stat []byte) (time.Duration, error) {
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // starts at field 3
	if len(fields) < 13 {
		return 0, fmt.Errorf("/proc stat has %d fields after the name", len(fields))
	}
	var sum time.Duration
	for _, field := range fields[11:13] {
		ticks, err := strconv.ParseInt(string(field), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("/proc stat: %w", err)
		}
		sum += time.Duration(ticks) * clockTick
	}
	return sum, nil
}

// Memory is the resident memory of a process, in bytes.
type Memory struct {
	Anonymous int64 // heap and stacks
	Files     int64 // mapped files, including the Raft log; the kernel may drop these pages
}

// MemoryOf returns the resident memory of a process.
func MemoryOf(pid int) (Memory, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return Memory{}, err
	}
	return parseStatus(string(status))
}

// parseStatus reads proc_pid_status(5).
func parseStatus(status string) (m Memory, err error) {
	found := 0
	for line := range strings.Lines(status) {
		name, value, _ := strings.Cut(line, ":")
		to := map[string]*int64{"RssAnon": &m.Anonymous, "RssFile": &m.Files}[name]
		if to == nil {
			continue
		}
		kib, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
		if err != nil {
			return m, fmt.Errorf("/proc status: %w", err)
		}
		*to, found = kib<<10, found+1
	}
	if found != 2 {
		return m, fmt.Errorf("/proc status names %d of RssAnon and RssFile", found)
	}
	return m, nil
}

// Written counts the bytes that a process has written.
type Written struct {
	Calls int64 // passed to write(2) and its relatives, for files and sockets alike
	Disk  int64 // file pages that the process has caused to be written to the disk
}

// WrittenBy returns the bytes that a process has written; see proc_pid_io(5).
func WrittenBy(pid int) (w Written, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return w, err
	}

	for name, to := range map[string]*int64{"wchar": &w.Calls, "write_bytes": &w.Disk} {
		_, value, _ := strings.Cut(string(text), "\n"+name+":")
		if _, err := fmt.Sscan(value, to); err != nil {
			return w, fmt.Errorf("/proc io, %s: %w", name, err)
		}
	}
	return w, nil
}

// cpuModel returns the model name of the machine's CPU.
func cpuModel() string {
	info, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(info)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return "unknown CPU"
}
