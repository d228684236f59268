package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"proconsul.test/interop/callgrind"
)

// countedReads is the number of HTTP reads that are counted.
const countedReads = 1000

// countingRaftMultiplier gives Raft its longest timeouts. With those of a timed run, servers under callgrind lose their leader.
const countingRaftMultiplier = 10

// backlogMs is the median time from a write to its last watcher above which the servers count as overloaded.
const backlogMs = 500

// countingPace is slow, so that each write has its own round of Raft, although callgrind slows the servers some 50 times. The
// rest is long enough for every agent to resolve its token once.
var countingPace = pace{Rest: tokenTTL, Window: 4 * time.Second, Replacements: 2, Grace: time.Minute}

// countedRun is a run whose servers are under callgrind.
type countedRun struct {
	*run
	session *callgrind.Session
	planner *planner
	// secondAtRest is subtracted from the later workloads, for each second that they take.
	secondAtRest callgrind.Profile
}

// count prints the instructions, allocations and system calls of four workloads, and leaves callgrind's profiles in dir.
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
	if _, err := r.phase("warm-up", r.planner.next(phase{plan: func(p *planner) { p.deploy(2*p.Replacements, 1) }})); err != nil {
		return err
	}
	for _, workload := range []func() error{r.rest, r.deployment, r.event, r.httpRead} {
		if err := workload(); err != nil {
			return err
		}
	}
	if err := r.verify(r.planner); err != nil || r.WrongViews == 0 {
		return err
	}
	return errors.New("the run ended with wrong views")
}

// profile returns what the three servers do during some work, beyond what they do at rest, and the seconds that the work took.
func (r countedRun) profile(name string, work func() error) (callgrind.Profile, float64, error) {
	if err := r.session.Begin(r.cluster.pids()); err != nil {
		return nil, 0, err
	}
	begun := time.Now()
	if err := work(); err != nil {
		return nil, 0, err
	}
	seconds := time.Since(begun).Seconds()
	profile, err := r.session.End(r.cluster.pids(), name)
	if err == nil {
		profile.Add(r.secondAtRest, -seconds)
		r.logf("%s was counted for %.2f s", name, seconds)
	}
	return profile, seconds, err
}

// play returns the work of a phase, without the checks that change in the background of a timed run.
func (r countedRun) play(name string) func() error {
	r.planner.plan = Plan{}
	phases[slices.Index(phaseNames(), name)].plan(r.planner)
	return func() error {
		o, err := r.phase(name, r.planner.plan)
		if err != nil {
			return err
		}
		r.Phases = append(r.Phases, o)
		problems := o.problems()
		if o.P50 > backlogMs {
			problems = append(problems, "the servers fell behind, so they batched writes and did less than the work at rest that is subtracted")
		}
		for _, problem := range problems {
			fmt.Printf("**The next table is disturbed:** %s.\n\n", problem)
		}
		return nil
	}
}

func (r countedRun) rest() error {
	profile, seconds, err := r.profile("rest", r.play("rest"))
	if err == nil {
		r.secondAtRest.Add(profile, 1/seconds)
		fmt.Println(profile.Table(fmt.Sprintf("a minute at rest, for each of %d agents", r.Agents), float64(r.Agents)*seconds/60))
	}
	return err
}

func (r countedRun) deployment() error {
	profile, _, err := r.profile("deploy", r.play("deploy"))
	if err == nil {
		fmt.Println(profile.Table("a write of the deployment, with its deliveries", float64(r.result.phase("deploy").Writes)))
	}
	return err
}

func (r countedRun) event() error {
	profile, _, err := r.profile("broadcast", r.play("broadcast"))
	if err == nil {
		fmt.Println(profile.Table("an event for a subscriber, with its share of the write", float64(r.result.phase("broadcast").Events)))
	}
	return err
}

func (r countedRun) httpRead() error {
	if !r.cluster.findLeader() {
		return errors.New("the servers have no leader")
	}
	leader := r.cluster.servers[r.cluster.leader.Load()]
	leader.Token = uuid(idSecret, 0)
	path := "/v1/kv/" + hostKey(0)
	leader.Await(path, "Value", 1)
	profile, _, err := r.profile("http", func() error {
		for range countedReads {
			leader.Get(path)
		}
		return nil
	})
	if err == nil {
		fmt.Println(profile.Table("an HTTP read of a key on the leader", countedReads))
	}
	return err
}
