package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"proconsul.test/raft/control"
)

const (
	valueBytes         = 128
	snapshotValueBytes = 64 << 10
	// fillers is the number of writers that fill a log.
	fillers = 512
	// loadLimit is the longest time to fill a log or to make a snapshot.
	loadLimit = 10 * time.Minute
	// userHz is the unit of the times in /proc/PID/stat.
	userHz = 100
)

type benchmark struct {
	table
	rounds, entries, snapshotMiB int
	duration                     time.Duration
	timeouts                     []time.Duration
}

func bench() (failures error) {
	b := &benchmark{timeouts: []time.Duration{time.Second, 5 * time.Second}}
	flag.IntVar(&b.rounds, "rounds", 3, "rounds of each measurement")
	flag.IntVar(&b.entries, "entries", 1_000_000, "entries of the log that is recovered")
	flag.IntVar(&b.snapshotMiB, "snapshot-mib", 1024, "size of the snapshot that is installed")
	flag.DurationVar(&b.duration, "duration", 2*time.Second, "length of a round of writes; reads take half of it")
	quick := flag.Bool("quick", false, "tiny sizes, to see that it works")
	parts := map[string]func(){
		"writes":   func() { b.calls("writes", "writes", b.duration, 1, 64, 512) },
		"reads":    func() { b.calls("reads", "consistent reads", b.duration/2, 1, 64) },
		"recovery": b.recovery, "snapshot": b.snapshot, "failover": b.failover,
	}
	names := parseFlags("writes", "reads", "recovery", "snapshot", "failover")
	if *quick {
		b.entries, b.snapshotMiB, b.duration, b.timeouts = 2000, 4, 300*time.Millisecond, b.timeouts[:1]
	}
	for _, name := range names {
		begun := time.Now()
		if err := attempt(parts[name]); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", name, err))
		}
		log.Printf("%s: %.0f s", name, time.Since(begun).Seconds())
	}
	fmt.Printf("Servers on one machine with %d cores; medians of %d rounds. Callers run in the leader's process, values have %d bytes, "+
		"and CPU is that of all three servers.\n\n%v", runtime.NumCPU(), b.rounds, valueBytes, &b.table)
	return failures
}

// withServers runs a scenario on servers of one kind with Consul's settings.
func withServers(count int, of kind, timeout time.Duration, scenario func(*cluster)) {
	settings := control.Settings{TimeoutMs: timeout.Milliseconds(), TrailingLogs: 10_240}
	withCluster(settings, slices.Repeat([]kind{of}, count), scenario)
}

// calls measures writes or reads. The clusters take turns in every round, so that other work on the machine affects both.
func (b *benchmark) calls(op, title string, duration time.Duration, callers ...int) {
	measure := func(c *cluster, callers int) {
		leader, _ := c.settle()
		request := control.Request{Op: op, Callers: callers, Count: math.MaxInt32, Millis: duration.Milliseconds(), Bytes: valueBytes}
		before := c.cpu()
		reply := must(leader.call(request, loadLimit))
		c.settle() // the work of a follower that lags counts too
		row := fmt.Sprintf("%s, %d at a time: ", title, callers)
		b.add(row+"per second", leader.kind, float64(reply.Count)/reply.Seconds)
		b.add(row+"p50, ms", leader.kind, reply.P50*1e3)
		b.add(row+"p99, ms", leader.kind, reply.P99*1e3)
		b.add(row+"CPU each, µs", leader.kind, float64((c.cpu()-before).Microseconds())/float64(reply.Count))
	}
	withServers(3, rustKind, time.Second, func(ours *cluster) {
		withServers(3, goKind, time.Second, func(theirs *cluster) {
			for _, callers := range callers {
				for range b.rounds {
					measure(ours, callers)
					measure(theirs, callers)
				}
			}
		})
	})
}

// recovery measures from the start of a killed follower until it has applied its whole log. The files are in the page cache.
func (b *benchmark) recovery() {
	for _, kind := range kinds {
		withServers(3, kind, time.Second, func(c *cluster) {
			c.until(func() error { // goes on after an election
				leader, index := c.mark()
				missing := max(1, b.entries-int(index))
				fill := control.Request{Op: "writes", Callers: fillers, Count: missing, Millis: loadLimit.Milliseconds(), Bytes: valueBytes}
				_, err := leader.call(fill, loadLimit)
				return err
			})
			for range b.rounds {
				leader, index := c.settle()
				follower := c.except(leader)[0]
				follower.kill()
				begun := time.Now()
				follower.start()
				c.awaitApplied(follower, index)
				b.add(fmt.Sprintf("recovery of %d entries, s", b.entries), kind, time.Since(begun).Seconds())
			}
		})
	}
}

// snapshot measures from the addition of an empty server until it has applied an entry behind the leader's snapshot.
func (b *benchmark) snapshot() {
	for _, kind := range kinds {
		withServers(1, kind, time.Second, func(c *cluster) {
			restore := control.Request{Op: "restore", Count: b.snapshotMiB << 20 / snapshotValueBytes, Bytes: snapshotValueBytes}
			must(c.nodes[0].call(restore, loadLimit))
			for range b.rounds {
				n := c.start(kind)
				begun := time.Now()
				c.change("add", n, false)
				b.add(fmt.Sprintf("snapshot of %d MiB installed, s", b.snapshotMiB), kind, time.Since(begun).Seconds())
				if c.status(n).Replaced == 0 {
					failf("%v got no snapshot", n)
				}
				c.remove(n)
				_ = os.RemoveAll(n.settings.Directory)
			}
		})
	}
}

// failover measures from the signal to a leader until another has acknowledged a write. The idle clusters run side by side.
func (b *benchmark) failover() {
	type variant struct {
		row     string
		kind    kind
		timeout time.Duration
		signal  string
	}
	stops := map[string]func(*node){"kill -9": (*node).kill, "SIGSTOP": (*node).pause}
	var variants []variant
	for _, timeout := range b.timeouts {
		for _, signal := range []string{"kill -9", "SIGSTOP"} {
			row := fmt.Sprintf("no leader after %s, timeout %v, s", signal, timeout)
			for _, kind := range kinds {
				b.add(row, kind) // fixes the order of the rows
				variants = append(variants, variant{row, kind, timeout, signal})
			}
		}
	}
	err := sideBySide(variants, func(it variant) {
		withServers(3, it.kind, it.timeout, func(c *cluster) {
			for range b.rounds {
				time.Sleep(it.timeout/4 + rand.N(it.timeout/2)) // the signal comes at any phase of the timers
				leader, _ := c.mark()
				begun := time.Now()
				stops[it.signal](leader)
				c.mark()
				b.add(it.row, it.kind, time.Since(begun).Seconds())
				leader.revive()
				c.settle()
			}
		})
	})
	if err != nil {
		failf("%w", err)
	}
}

// cpu returns the user and system time that the servers have used.
func (c *cluster) cpu() (sum time.Duration) {
	for _, n := range c.nodes {
		stat := must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.process.Pid)))
		for _, ticks := range strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))[11:13] {
			sum += time.Duration(must(strconv.Atoi(ticks))) * time.Second / userHz
		}
	}
	return sum
}
