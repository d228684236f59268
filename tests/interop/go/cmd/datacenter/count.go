package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"proconsul.test/interop/callgrind"
)

const (
	// countedReads is the number of HTTP reads that are counted.
	countedReads = 1000
	// countingRaftMultiplier gives Raft its longest timeouts. With those of a timed run, servers under callgrind lose their leader.
	countingRaftMultiplier = 10
	// idleTime is how long the servers are counted without any calls.
	idleTime = 10 * time.Second
	// stepPollPeriod is short, because the servers' periodic work between two writes is counted too.
	stepPollPeriod = 2 * time.Millisecond
)

// countingPace sets the numbers of writes; their planned times are not used. The rest is long enough for every agent to resolve
// its token once. The agents keep their connections while callgrind pauses a server, or their handshakes would overload it.
var countingPace = pace{Rest: tokenTTL, Window: 4 * time.Second, Replacements: 25, Grace: 3 * time.Minute, PingTimeout: 3 * time.Minute}

// countedRun is a run whose servers are under callgrind.
type countedRun struct {
	*run
	session *callgrind.Session
	planner *planner
	// idleSecond is what the servers do in a second without calls.
	idleSecond callgrind.Profile
}

// workload is the subject of one table. Its name is also that of its profiles.
type workload struct {
	name, title string
	run         func() error
	// operations returns the number by which the counts are divided.
	operations func(seconds float64, clients counters) float64
}

// count prints the instructions, allocations and system calls of each workload, and leaves callgrind's profiles in dir.
func count(binary string, agents int, dir string) error {
	session, err := callgrind.NewSession(binary, dir)
	if err != nil {
		return err
	}
	ctx, abort := context.WithCancelCause(context.Background())
	defer cleanUp()
	defer abort(nil)
	r := countedRun{newRun(ctx, "proconsul", agents, countingPace), session, newPlanner(agents, countingPace), callgrind.Profile{}}
	if err := r.start(session.Launcher, countingRaftMultiplier, abort); err != nil {
		return err
	}
	if err := session.Instrument(r.cluster.pids()); err != nil {
		return err
	}
	// Callgrind translates code when it first runs, and the pauses can cause an election.
	r.logf("warming up")
	r.planner.deploy(2*serverCount, 1)
	if err := r.writeInTurn(r.planner.plan.Writes); err != nil {
		return err
	}
	for _, w := range r.workloads() {
		if err := r.printTable(w); err != nil {
			return fmt.Errorf("counting %s: %w", w.name, err)
		}
	}
	if err := r.verify(r.planner); err != nil || r.WrongViews == 0 {
		return err
	}
	return errors.New("the run ended with wrong views")
}

// workloads returns the workloads in their order. The agents' periodic calls start with the last, and so are in no other.
func (r countedRun) workloads() []workload {
	deployment := r.writesOf("deploy")
	broadcast := r.writesOf("broadcast")
	return []workload{{
		"idle", "a second of the three servers without calls",
		func() error { return r.wait(idleTime) },
		func(seconds float64, _ counters) float64 { return seconds },
	}, {
		"deploy", "a write of the deployment, with its deliveries",
		func() error { return r.writeInTurn(deployment) },
		func(float64, counters) float64 { return float64(len(deployment)) },
	}, {
		"broadcast", "an event for a subscriber, with its share of the write",
		func() error { return r.writeInTurn(broadcast) },
		func(_ float64, clients counters) float64 { return float64(clients.Events) },
	}, {
		"http", "an HTTP read of a key on the leader",
		r.readOverHTTP,
		func(float64, counters) float64 { return countedReads },
	}, {
		"rest", fmt.Sprintf("a minute at rest, for each of %d agents", r.Agents),
		func() error { return errors.Join(r.tell("Act", StartTimers), r.wait(r.pace.Rest)) },
		func(seconds float64, _ counters) float64 { return float64(r.Agents) * seconds / 60 },
	}}
}

// printTable counts what the three servers do during a workload.
//
// Their periodic work is estimated in a row of its own, and is not subtracted: a busy server runs its timers without waking up for
// them, so the difference would be too low.
func (r countedRun) printTable(w workload) error {
	if err := r.prepare(Plan{}); err != nil {
		return err
	}
	if failures := r.Between.failures(); len(failures) > 0 {
		fmt.Printf("**Failed calls may have moved agents to other servers:** %s.\n\n", strings.Join(failures, "; "))
		r.Between = counters{}
	}
	term, _ := r.cluster.raftPosition()
	if err := r.session.Begin(r.cluster.pids()); err != nil {
		return err
	}
	begun := time.Now()
	if err := w.run(); err != nil {
		return err
	}
	seconds := time.Since(begun).Seconds()
	clients, _, err := r.collect()
	if err != nil {
		return err
	}
	profile, err := r.session.End(r.cluster.pids(), w.name)
	if err != nil {
		return err
	}
	if profile.Total().Allocations == 0 {
		return errors.New("the profile has no allocations, so the binary lacks its symbols; build it with `--profile profiling`")
	}
	lastTerm, _ := r.cluster.raftPosition()
	if problems := (&outcome{counters: clients, Terms: lastTerm - term}).problems(); len(problems) > 0 {
		fmt.Printf("**The next table is disturbed:** %s.\n\n", strings.Join(problems, "; "))
	}
	operations := w.operations(seconds, clients)
	r.logf("%s: %.1f operations in %.2f s, with %d calls, %d new connections, %d events and %d responses to blocking queries",
		w.name, operations, seconds, clients.Calls, clients.Dials, clients.Events, clients.Responses)
	table := profile.Table(w.title, operations)
	if w.name == "idle" {
		r.idleSecond.Add(profile, 1/seconds)
	} else {
		table += r.idleSecond.Total().Row("*of the total: what idle servers do in that time*", operations/seconds)
	}
	fmt.Println(table)
	return nil
}

func (r countedRun) wait(length time.Duration) error {
	sleep(r.ctx, length)
	return context.Cause(r.ctx)
}

// writesOf returns the writes of a phase, without the checks that change in the background of a timed run.
func (r countedRun) writesOf(phase string) []write {
	r.planner.plan = Plan{}
	phases[slices.Index(phaseNames(), phase)].plan(r.planner)
	return r.planner.plan.Writes
}

// writeInTurn begins each write when the previous one has reached all its watchers. The servers therefore cannot batch writes or
// deliveries, however slow the machine is.
func (r countedRun) writeInTurn(writes []write) error {
	for _, w := range writes {
		w.At = 0
		step := Plan{Writes: []write{w}}
		if err := r.tell("Prepare", step); err != nil {
			return err
		}
		start := time.Now()
		own := r.writeOwn(step, start)
		if err := r.tell("Begin", start); err != nil {
			return err
		}
		left, err := r.await(start.Add(r.pace.Grace), stepPollPeriod, func() int { return int(own.inFlight.Load()) })
		if err != nil {
			return err
		}
		if left != (Progress{}) {
			clients, _, _ := r.collect()
			return fmt.Errorf("a write is not finished after %v (outstanding: %+v; errors: %v); callgrind needs about one idle core",
				r.pace.Grace, left, clients.failures())
		}
	}
	return nil
}

func (r countedRun) readOverHTTP() error {
	leader := r.cluster.servers[r.cluster.leader.Load()]
	leader.Token = uuid(idSecret, 0)
	for range countedReads {
		leader.Get("/v1/kv/" + hostKey(0))
	}
	return nil
}
