package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"proconsul.test/interop/counts"
)

// result is one program at one size.
type result struct {
	Program string
	Agents  int
	// Seconds is the length of the whole run. Aborted is why it ended early.
	Seconds float64
	Aborted string `json:",omitempty"`
	// The servers when they have started, when they have the catalog, and when the agents have connected.
	Empty, Seeded, Connected footprint
	Seeding, Connecting      usage
	Phases                   []*outcome
	// Skipped has the titles of the phases that -limit left no time for.
	Skipped []string `json:",omitempty"`
	// Between has the errors outside the phases.
	Between                  counters
	CheckedViews, WrongViews int
}

// footprint is the mean of the servers at one time. Memory is in bytes.
type footprint struct {
	Resident, Anonymous int64
	Descriptors         float64
}

// outcome is what was measured in one phase.
type outcome struct {
	Name string
	usage
	counters
	// Counted is the sum of the servers.
	Counted counts.Counts
	// Leader is the position in ServerCPU of the server that led at the start.
	Leader int
	// BetweenServers is the bytes on connections between servers that were still open at the end, or -1 if it is unknown.
	BetweenServers int64
	// Terms is how far Raft's term rose.
	Writes, RaftEntries, Terms int
	// P50 and P99 are the milliseconds from a write to its last watcher, over the Timed writes that have a watcher. A write that
	// has not reached all its watchers counts with the time until the end of the phase.
	P50, P99 float64
	Timed    int
	// Slowest has the writes that took longest, the slowest first. They show what P99 consists of.
	Slowest []timedWrite
	// LagP99 is how many milliseconds late the workers' timers ran. Up to so much of a latency may be the load's.
	LagP99 float64
	// ActionMs is how long the workers took to begin the phase, for example to disconnect a zone.
	ActionMs float64
	// Seconds from the start of the phase until a write is acknowledged, until half of the agents are served, and until all are.
	FirstWrite, HalfServed, AllServed float64
	SnapshotSeconds                   float64
	SnapshotBytes                     int64
	// Unfinished is what was outstanding when the phase reached its limit.
	Unfinished Progress
}

// slowestKept is the length of outcome.Slowest.
const slowestKept = 8

// timedWrite is a write, with its time in the phase and the time to its last watcher.
type timedWrite struct {
	AtMs, LatencyMs float64
	Watchers        int
	// AcknowledgedMs and FirstMs are the times to the write's response and to its first watcher, or 0 if there was none.
	AcknowledgedMs, FirstMs float64
	// Load is from the worker that has the last watcher.
	Load loadDelay
}

func (w timedWrite) String() string {
	return fmt.Sprintf("at %.0f ms, %d watchers: acknowledged %.1f, first %.1f, last %.1f ms; load's lag %.1f, load's CPU %.1f ms",
		w.AtMs, w.Watchers, w.AcknowledgedMs, w.FirstMs, w.LatencyMs, milliseconds(w.Load.Lag), milliseconds(w.Load.CPU))
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// percentile returns the smallest value that at least this share of the values do not exceed, or 0 if there are none.
func percentile(values []float64, share float64) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[max(int(math.Ceil(share*float64(len(values))))-1, 0)]
}

// addTimes joins the reports of all processes: one of them began a write, and any may have watchers of it.
func (o *outcome) addTimes(plan Plan, reports []Report, start, end time.Time) {
	var latencies, lags, served []float64
	for _, r := range reports {
		lags = append(lags, r.Lags...)
		for _, since := range r.Served {
			served = append(served, since.Sub(start).Seconds())
		}
	}
	for range o.Unfinished.Agents {
		served = append(served, end.Sub(start).Seconds())
	}
	for i, w := range plan.Writes {
		sent, last := start.Add(w.At), time.Time{}
		var acknowledged, first time.Time
		timed := timedWrite{AtMs: milliseconds(w.At)}
		for _, r := range reports {
			timed.Watchers += r.Watchers[i]
			if at, found := r.Acknowledged[i]; found {
				acknowledged = at
			}
			if at, found := r.First[i]; found && (first.IsZero() || at.Before(first)) {
				first = at
			}
			if at, found := r.Sent[i]; found {
				sent = at
			}
			if r.Missing[i] > 0 {
				last = end
			} else if r.Last[i].After(last) {
				last, timed.Load = r.Last[i], r.Load[i]
			}
		}
		if w.Marker {
			o.HalfServed, o.AllServed = percentile(served, 0.5), max(percentile(served, 1), last.Sub(start).Seconds())
		} else if !last.IsZero() {
			timed.AcknowledgedMs = milliseconds(max(acknowledged.Sub(sent), 0))
			timed.FirstMs = milliseconds(max(first.Sub(sent), 0))
			timed.LatencyMs = milliseconds(last.Sub(sent))
			latencies = append(latencies, timed.LatencyMs)
			o.Slowest = append(o.Slowest, timed)
		}
	}
	slices.SortFunc(o.Slowest, func(a, b timedWrite) int { return cmp.Compare(b.LatencyMs, a.LatencyMs) })
	o.Slowest = o.Slowest[:min(len(o.Slowest), slowestKept)]
	o.P50, o.P99, o.Timed, o.LagP99 = percentile(latencies, 0.5), percentile(latencies, 0.99), len(latencies), percentile(lags, 0.99)
}

func (o *outcome) finished() bool { return o.Unfinished == Progress{} }

// sent returns the bytes that the servers sent to clients and to each other.
func (o *outcome) sent() float64 {
	return float64(o.Received + o.SnapshotBytes + max(o.BetweenServers, 0))
}

// limitShare is the share of a phase from which saturation, or other processes, are reported as limiting it.
const limitShare = 0.1

// limits says what, other than the servers, limited the times of a phase.
func (o *outcome) limits() (all []string) {
	if o.LoadLimited > limitShare*o.Seconds {
		all = append(all, fmt.Sprintf("limited by the load for %.1f of %.1f s", o.LoadLimited, o.Seconds))
	}
	if o.Saturated > limitShare*o.Seconds {
		all = append(all, fmt.Sprintf("machine saturated for %.1f of %.1f s", o.Saturated, o.Seconds))
	}
	if share := o.OtherCPU / o.Seconds / float64(o.Cores); share > limitShare {
		all = append(all, fmt.Sprintf("other processes took %.0f %% of the machine", 100*share))
	}
	return all
}

// problems lists what went wrong in a phase.
func (o *outcome) problems() (all []string) {
	if left := o.Unfinished; !o.finished() {
		all = append(all, fmt.Sprintf("**not finished** after %.0f s, with %d calls unacknowledged, %d deliveries missing and %d agents not served",
			o.Seconds, left.Writes, left.Deliveries, left.Agents))
	}
	if o.Terms > 0 {
		all = append(all, fmt.Sprintf("election (term +%d)", o.Terms))
	}
	if o.BetweenServers < 0 {
		all = append(all, "bytes between servers are not counted, because `ss` failed")
	}
	return append(all, o.failures()...)
}

func (c *counters) failures() (all []string) {
	for _, kind := range slices.Sorted(maps.Keys(c.Errors)) {
		all = append(all, fmt.Sprintf("%s × %s", grouped(c.Errors[kind]), kind))
	}
	return all
}

// phase returns nil if the program or the phase did not run.
func (r *result) phase(name string) *outcome {
	if r == nil {
		return nil
	}
	if i := slices.IndexFunc(r.Phases, func(o *outcome) bool { return o.Name == name }); i >= 0 {
		return r.Phases[i]
	}
	return nil
}
