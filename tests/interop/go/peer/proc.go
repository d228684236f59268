package peer

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CPU gives the user and system time that a process has used so far, or 0 where that cannot be read.
//
// It reads the CPU clock of the process, which counts nanoseconds. /proc/PID/stat counts in 10 ms, too coarse for short rounds.
func CPU(pid int) time.Duration {
	// Linux derives the ID of the clock from the process ID, as clock_getcpuclockid(3) does.
	const schedulerClock = 2
	var used unix.Timespec
	if pid <= 0 || unix.ClockGettime(int32(^pid<<3|schedulerClock), &used) != nil {
		return 0
	}
	return time.Duration(used.Nano())
}

// AnonymousRSS gives the resident memory of a process that no file backs, in bytes, or 0 where that cannot be read.
func AnonymousRSS(pid int) int64 { return status(pid, "RssAnon:") }

// RSS gives the resident memory of a process in bytes, or 0 where that cannot be read.
func RSS(pid int) int64 { return status(pid, "VmRSS:") }

// LeastRSS gives the least resident bytes of a process during a period, or the first sample that is at most lowEnough.
func LeastRSS(pid int, period time.Duration, lowEnough int64) int64 {
	least := RSS(pid)
	for end := time.Now().Add(period); least > lowEnough && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
		least = min(least, RSS(pid))
	}
	return least
}

// PeakRSS gives the most resident memory that a process has had, or 0 where that cannot be read.
func PeakRSS(pid int) int64 { return status(pid, "VmHWM:") }

// ProportionalRSS gives the resident memory of a process with each shared page divided among its users, so that it can be summed.
func ProportionalRSS(pid int) int64 { return memoryLine(pid, "smaps_rollup", "Pss:") }

func status(pid int, name string) int64 { return memoryLine(pid, "status", name) }

// memoryLine reads a line that is in KiB from a file of /proc/PID.
func memoryLine(pid int, file, name string) int64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0
	}
	for _, line := range strings.Split(string(b), "\n") {
		if rest, ok := strings.CutPrefix(line, name); ok {
			kib, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return kib << 10
		}
	}
	return 0
}

// Descriptors counts the open descriptors of a process, or -1 where that cannot be read.
func Descriptors(pid int) int {
	d, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return -1
	}
	return len(d)
}
