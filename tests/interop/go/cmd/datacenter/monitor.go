package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"proconsul.test/interop/peer"
)

const (
	samplePeriod = 250 * time.Millisecond
	// busyShare is the share of its capacity from which the machine, or a worker's one thread, counts as saturated.
	busyShare = 0.9
	// availableMin is the memory of the machine below which a run is aborted.
	availableMin = 1 << 30
)

// sample is the state of all processes at one time. CPU times are in seconds since each process began.
type sample struct {
	at      time.Time
	servers []float64
	// load has the coordinator, and then the workers.
	load []float64
	// idle is the time that the machine's cores had nothing to do.
	idle                float64
	resident, anonymous []int64
}

// monitor samples the processes for the length of a run.
type monitor struct {
	mu            sync.Mutex
	servers, load []int
	samples       []sample
}

func (m *monitor) run(ctx context.Context, abort func(error)) {
	for sleep(ctx, samplePeriod) {
		m.take()
		if available, known := procNumber("/proc/meminfo", "MemAvailable:", 0); known && available*1024 < availableMin {
			abort(fmt.Errorf("the machine has less than %d MiB of memory left", availableMin>>20))
		}
	}
}

func (m *monitor) addLoad(pid int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.load = append(m.load, pid)
}

// take adds a sample and returns it.
func (m *monitor) take() sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := sample{at: time.Now()}
	for _, pid := range m.servers {
		s.servers = append(s.servers, peer.CPU(pid).Seconds())
		s.resident, s.anonymous = append(s.resident, peer.RSS(pid)), append(s.anonymous, peer.AnonymousRSS(pid))
	}
	for _, pid := range m.load {
		s.load = append(s.load, peer.CPU(pid).Seconds())
	}
	idle, _ := procNumber("/proc/stat", "cpu ", 3)
	waiting, _ := procNumber("/proc/stat", "cpu ", 4)
	s.idle = (idle + waiting) / 100
	m.samples = append(m.samples, s)
	return s
}

// begin forgets the samples so far.
func (m *monitor) begin() {
	m.mu.Lock()
	m.samples = nil
	m.mu.Unlock()
	m.take()
}

// end returns the usage since begin.
func (m *monitor) end() usage {
	m.take()
	m.mu.Lock()
	defer m.mu.Unlock()
	return usageOf(m.samples, runtime.NumCPU())
}

// procNumber returns a number of the line that follows a label.
func procNumber(file, label string, position int) (float64, bool) {
	content, _ := os.ReadFile(file)
	_, rest, _ := strings.Cut(string(content), label)
	line, _, _ := strings.Cut(rest, "\n")
	if fields := strings.Fields(line); position < len(fields) {
		n, err := strconv.ParseFloat(fields[position], 64)
		return n, err == nil
	}
	return 0, false
}

// usage is what the processes used during a phase. Times are in seconds, and memory is in bytes.
type usage struct {
	Seconds float64
	Cores   int
	// CPU is the sum of ServerCPU. OtherCPU is what processes outside the benchmark, and the hypervisor, took.
	CPU, LoadCPU, OtherCPU float64
	ServerCPU              []float64
	// Resident and Anonymous are the peaks of the largest server.
	Resident, Anonymous int64
	// Saturated is the time in which the machine was saturated. LoadLimited is the time in which a worker was saturated, or in
	// which the machine was and the load took more of it than the servers.
	Saturated, LoadLimited float64
}

// growth returns how much each counter has grown. A process that is gone reads as 0, and so does not grow.
func growth(before, after []float64) []float64 {
	grown := make([]float64, len(after))
	for i := range min(len(before), len(after)) {
		grown[i] = max(after[i]-before[i], 0)
	}
	return grown
}

func sum[T int64 | float64](values []T) (total T) {
	for _, v := range values {
		total += v
	}
	return total
}

func usageOf(samples []sample, cores int) usage {
	u := usage{Cores: cores, ServerCPU: make([]float64, len(samples[0].servers))}
	idle := 0.0
	for i, s := range samples[1:] {
		before := samples[i]
		seconds, servers, load := s.at.Sub(before.at).Seconds(), growth(before.servers, s.servers), growth(before.load, s.load)
		for server, used := range servers {
			u.ServerCPU[server] += used
		}
		u.Seconds += seconds
		u.LoadCPU += sum(load)
		idle += s.idle - before.idle
		u.Resident, u.Anonymous = max(u.Resident, slices.Max(s.resident)), max(u.Anonymous, slices.Max(s.anonymous))
		saturated := s.idle-before.idle < (1-busyShare)*seconds*float64(cores)
		if saturated {
			u.Saturated += seconds
		}
		if saturated && sum(load) > sum(servers) || slices.Max(load) > busyShare*seconds {
			u.LoadLimited += seconds
		}
	}
	u.CPU = sum(u.ServerCPU)
	u.OtherCPU = max(u.Seconds*float64(cores)-idle-u.CPU-u.LoadCPU, 0)
	return u
}

// bytesBetweenServers returns the bytes sent so far on each open connection from one server to another, or nil without `ss`.
func bytesBetweenServers(addresses []string) map[string]int64 {
	var ends []string
	for _, address := range addresses {
		ends = append(ends, "src "+address, "dst "+address)
	}
	listing, err := exec.Command("ss", "-tinHO", "src 127.0.0.1 and dst 127.0.0.1 and ( "+strings.Join(ends, " or ")+" )").Output()
	if err != nil {
		return nil
	}
	return parseSockets(string(listing))
}

func parseSockets(listing string) map[string]int64 {
	sent := map[string]int64{}
	for line := range strings.Lines(listing) {
		fields := strings.Fields(line)
		for _, field := range fields {
			if text, found := strings.CutPrefix(field, "bytes_sent:"); found && len(fields) > 4 {
				sent[fields[3]+" "+fields[4]], _ = strconv.ParseInt(text, 10, 64)
			}
		}
	}
	return sent
}
