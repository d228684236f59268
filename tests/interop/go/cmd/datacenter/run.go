package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"net/rpc"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"proconsul.test/interop/counts"
	"proconsul.test/interop/peer"
)

const (
	// seedLimit and connectLimit are how long the two steps of the set-up may take.
	seedLimit    = 5 * time.Minute
	connectLimit = 3 * time.Minute
	// calmLimit is how long the next step waits for the servers to finish what the last one left.
	calmLimit  = 2 * time.Second
	pollPeriod = 100 * time.Millisecond
)

// run is one program at one size.
type run struct {
	*result
	ctx     context.Context
	pace    pace
	cluster *cluster
	monitor *monitor
	workers []*rpc.Client
	// lastWrite has, for each record that the coordinator writes, a channel that closes when the latest write is acknowledged.
	lastWrite map[string]chan struct{}
}

func newRun(ctx context.Context, program string, agents int, p pace) *run {
	return &run{result: &result{Program: program, Agents: agents}, ctx: ctx, pace: p, lastWrite: map[string]chan struct{}{}}
}

// selection is the phases to run, and when to be done. The deadline is zero if there is none.
type selection struct {
	phases   []string
	deadline time.Time
}

// hasTimeFor estimates whether a phase, and the leader's death after it, end before the deadline. A return takes about as long as
// the first connection did, and the leader's death half as long. The three main phases always run.
func (r *run) hasTimeFor(phase string, deadline time.Time) bool {
	if deadline.IsZero() || phase == "rest" || phase == "deploy" || phase == "leader" {
		return true
	}
	needed := r.pace.Window.Seconds() + r.Connecting.Seconds/2
	if phase == "return" {
		needed += r.Connecting.Seconds
	}
	return needed < time.Until(deadline).Seconds()
}

// measure runs the selected phases. If the run has to be aborted, the result has the reason and the phases so far.
func measure(program, binary string, agents int, p pace, selected selection) *result {
	ctx, abort := context.WithCancelCause(context.Background())
	r := newRun(ctx, program, agents, p)
	begun := time.Now()
	defer func() {
		abort(nil)
		cleanUp()
		r.Seconds = time.Since(begun).Seconds()
		r.logf("done after %.0f s", r.Seconds)
	}()
	if err := r.all(binary, selected, abort); err != nil {
		r.Aborted = cmp.Or(context.Cause(ctx), err).Error()
		r.logf("aborted: %s", r.Aborted)
	}
	return r.result
}

func (r *run) logf(format string, args ...any) {
	log.Printf("%s, %d agents: %s", r.Program, r.Agents, fmt.Sprintf(format, args...))
}

// start returns when the servers have their data and serve all agents.
func (r *run) start(binary string, raftMultiplier int, abort func(error)) (err error) {
	if r.cluster, err = startCluster(r.ctx, binary, raftMultiplier, r.pace.PingTimeout); err != nil {
		return err
	}
	r.logf("server pids %v, leader %d", r.cluster.pids(), r.cluster.pids()[r.cluster.leader.Load()])
	r.monitor = &monitor{servers: r.cluster.pids(), load: []int{os.Getpid()}}
	go r.monitor.run(r.ctx, func(err error) {
		abort(err)
		cleanUp()
	})
	return r.setUp()
}

func (r *run) all(binary string, selected selection, abort func(error)) error {
	if err := r.start(binary, 1, abort); err != nil {
		return err
	}
	if err := r.tell("Act", StartTimers); err != nil {
		return err
	}
	planner := newPlanner(r.Agents, r.pace)
	for _, phase := range phases {
		if !slices.Contains(selected.phases, phase.name) {
			continue
		}
		if !r.hasTimeFor(phase.name, selected.deadline) {
			r.Skipped = append(r.Skipped, phase.title)
			continue
		}
		outcome, err := r.phase(phase.name, planner.next(phase))
		if err != nil {
			return err
		}
		r.Phases = append(r.Phases, outcome)
	}
	return r.verify(planner)
}

// footprint returns the mean of the servers' memory and descriptors.
func (r *run) footprint() footprint {
	s := r.monitor.take()
	f := footprint{Resident: sum(s.resident) / serverCount, Anonymous: sum(s.anonymous) / serverCount}
	for _, pid := range r.cluster.pids() {
		f.Descriptors += float64(peer.Descriptors(pid)) / serverCount
	}
	return f
}

// calm waits until the servers use less than half a core.
func (r *run) calm() {
	for end := time.Now().Add(calmLimit); time.Now().Before(end); {
		before := r.monitor.take()
		if !sleep(r.ctx, samplePeriod) || sum(growth(before.servers, r.monitor.take().servers)) < samplePeriod.Seconds()/2 {
			return
		}
	}
}

func (r *run) setUp() error {
	// Calls fail until the first election is over, and that is no error.
	r.cluster.pool.drain(&counters{})
	r.Empty = r.footprint()
	r.logf("seeding")
	r.monitor.begin()
	seeding, cancel := context.WithTimeout(r.ctx, seedLimit)
	defer cancel()
	if err := r.cluster.seed(seeding, r.Agents); err != nil {
		return fmt.Errorf("seeding: %w", err)
	}
	r.Seeding = r.monitor.end()
	r.calm()
	r.Seeded = r.footprint()

	r.logf("connecting; seeding took %.1f s and %.1f s of CPU", r.Seeding.Seconds, r.Seeding.CPU)
	count := max((r.Agents+agentsPerWorkerMax-1)/agentsPerWorkerMax, min(runtime.NumCPU()/2, 8))
	for range count {
		if err := r.startWorker(); err != nil {
			return err
		}
	}
	r.monitor.begin()
	for i, w := range r.workers {
		setup := Setup{Servers: r.cluster.pool.servers, Certs: r.cluster.certs, Size: r.Agents, Offset: i, Stride: count, PingTimeout: r.pace.PingTimeout}
		if err := w.Call("Worker.Connect", setup, new(bool)); err != nil {
			return err
		}
	}
	left, err := r.await(time.Now().Add(connectLimit), pollPeriod, func() int { return 0 })
	if err != nil {
		return err
	}
	r.Connecting = r.monitor.end()
	if left.Agents > 0 {
		counted, _, _ := r.collect()
		return fmt.Errorf("%d agents are not served after %v; errors: %v", left.Agents, connectLimit, counted.Errors)
	}
	r.logf("connecting took %.1f s and %.1f s of CPU", r.Connecting.Seconds, r.Connecting.CPU)
	r.calm()
	r.Connected = r.footprint()
	return nil
}

func (r *run) startWorker() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	process := exec.Command(self, "-worker")
	process.Stderr = os.Stderr
	in, inErr := process.StdinPipe()
	out, outErr := process.StdoutPipe()
	if err := errors.Join(inErr, outErr, process.Start()); err != nil {
		return err
	}
	onCleanup(func() {
		process.Process.Kill()
		process.Wait()
	})
	r.monitor.addLoad(process.Process.Pid)
	r.workers = append(r.workers, rpc.NewClient(pipes{out, in}))
	return nil
}

// ask calls a method of all workers at once.
func ask[Reply any](r *run, method string, args any) ([]Reply, error) {
	replies := make([]Reply, len(r.workers))
	return replies, inParallel(len(r.workers), len(r.workers), func(i int) error {
		return r.workers[i].Call("Worker."+method, args, &replies[i])
	})
}

func (r *run) tell(method string, args any) error {
	_, err := ask[bool](r, method, args)
	return err
}

// await polls until nothing is outstanding or the deadline has passed. ownWrites counts the coordinator's calls in flight.
func (r *run) await(deadline time.Time, period time.Duration, ownWrites func() int) (Progress, error) {
	for {
		left := Progress{Writes: ownWrites()}
		parts, err := ask[Progress](r, "Progress", true)
		for _, part := range parts {
			left = Progress{left.Writes + part.Writes, left.Deliveries + part.Deliveries, left.Agents + part.Agents}
		}
		for _, server := range r.cluster.alive() {
			if err == nil && peer.RSS(r.cluster.servers[server].PID()) == 0 {
				err = fmt.Errorf("server %d has exited", server)
			}
		}
		if err != nil || left == (Progress{}) || time.Now().After(deadline) {
			return left, err
		}
		if !sleep(r.ctx, period) {
			return left, r.ctx.Err()
		}
	}
}

// collect returns the workers' reports, and the sum of all counters since the last call.
func (r *run) collect() (counted counters, reports []Report, err error) {
	reports, err = ask[Report](r, "Report", true)
	r.cluster.pool.drain(&counted)
	for _, report := range reports {
		counted.add(report.Counts)
	}
	return counted, reports, err
}

// prepare gets everything ready for a phase. What it does is not measured, but errors between phases are kept.
func (r *run) prepare(plan Plan) error {
	// What an unfinished phase has left would count against the next.
	if _, err := r.await(time.Now().Add(r.pace.Grace/2), pollPeriod, func() int { return 0 }); err != nil {
		return err
	}
	if plan.Action == Reconnect {
		if err := r.tell("Act", DisconnectAll); err != nil {
			return err
		}
		sleep(r.ctx, time.Second)
	}
	if err := r.tell("Prepare", plan); err != nil {
		return err
	}
	r.calm()
	for end := time.Now().Add(r.pace.Grace); !r.cluster.findLeader(); {
		if time.Now().After(end) || !sleep(r.ctx, pollPeriod) {
			return errors.New("the servers have no leader")
		}
	}
	counted, _, err := r.collect()
	r.Between.add(counters{Errors: counted.Errors})
	return err
}

func (r *run) phase(name string, plan Plan) (*outcome, error) {
	if err := r.prepare(plan); err != nil {
		return nil, err
	}
	c := r.cluster
	o := &outcome{Name: name, Writes: len(plan.Writes), Leader: int(c.leader.Load())}
	term, index := c.raftPosition()
	sentBefore := bytesBetweenServers(c.pool.servers)
	r.logf("phase %s starts, leader %d", name, c.servers[o.Leader].PID())
	endCount := counts.Begin(c.pids()...)
	r.monitor.begin()
	start := time.Now()
	if plan.Action == FindLeader {
		c.killLeader()
	}
	own := r.writeOwn(plan, start)
	if name == "snapshot" {
		own.saveSnapshot(r)
	}
	if err := errors.Join(r.tell("Act", plan.Action), r.tell("Begin", start)); err != nil {
		return nil, err
	}
	o.ActionMs = milliseconds(time.Since(start))
	sleep(r.ctx, time.Until(start.Add(plan.Length)))
	var err error
	if o.Unfinished, err = r.await(start.Add(plan.Length+r.pace.Grace), pollPeriod, func() int { return int(own.inFlight.Load()) }); err != nil {
		return nil, err
	}
	o.usage, o.Counted = r.monitor.end(), endCount()
	end := time.Now()
	var reports []Report
	if o.counters, reports, err = r.collect(); err != nil {
		return nil, err
	}
	own.mu.Lock()
	reports = append(reports, Report{Sent: maps.Clone(own.sent), Acknowledged: maps.Clone(own.acknowledged)})
	o.FirstWrite, o.SnapshotSeconds, o.SnapshotBytes = own.firstWrite, own.snapshotSeconds, own.snapshotBytes
	own.mu.Unlock()
	o.addTimes(plan, reports, start, end)
	if sentBefore == nil {
		o.BetweenServers = -1
	}
	for socket, sent := range bytesBetweenServers(c.pool.servers) {
		o.BetweenServers += max(sent-sentBefore[socket], 0)
	}
	lastTerm, lastIndex := c.raftPosition()
	o.Terms, o.RaftEntries = max(lastTerm-term, 0), max(lastIndex-index, 0)
	r.logf("phase %s ends after %.1f s: servers' CPU %.2f s, load's %.2f s, p99 %.1f ms %s",
		name, o.Seconds, o.CPU, o.LoadCPU, o.P99, strings.Join(o.problems(), "; "))
	r.logf("the load took %.1f ms to begin the phase, and p99 of its lag is %.1f ms; the slowest of %d writes:", o.ActionMs, o.LagP99, o.Timed)
	for _, w := range o.Slowest {
		r.logf("  %v", w)
	}
	return o, nil
}

// ownCalls are the calls that the coordinator makes during a phase.
type ownCalls struct {
	inFlight atomic.Int64

	mu                          sync.Mutex
	sent, acknowledged          map[int]time.Time
	firstWrite, snapshotSeconds float64
	snapshotBytes               int64
}

// writeOwn schedules the writes that no agent makes. Writes to the same record wait for each other, so that they keep their order.
func (r *run) writeOwn(plan Plan, start time.Time) *ownCalls {
	own := &ownCalls{sent: map[int]time.Time{}, acknowledged: map[int]time.Time{}}
	for i, w := range plan.Writes {
		if w.byAgent() {
			continue
		}
		record := w.Key
		if w.Kind == setLiveness {
			record = nodeName(w.Node)
		}
		earlier, done := r.lastWrite[record], make(chan struct{})
		r.lastWrite[record] = done
		own.inFlight.Add(1)
		time.AfterFunc(time.Until(start.Add(w.At)), func() {
			defer own.inFlight.Add(-1)
			defer close(done)
			call := putKey(w.Key, w.Version)
			if w.Kind == setLiveness {
				call = request{method: "Catalog.Register", args: registration(w.Node, managementToken, nil, livenessCheck(w.Node, w.Version, w.Failed))}
			}
			own.mu.Lock()
			own.sent[i] = time.Now()
			own.mu.Unlock()
			if earlier != nil {
				<-earlier
			}
			if _, err := r.cluster.insist(r.ctx, call); err != nil {
				return
			}
			own.mu.Lock()
			defer own.mu.Unlock()
			own.acknowledged[i] = time.Now()
			if w.Marker {
				own.firstWrite = time.Since(start).Seconds()
			}
		})
	}
	return own
}

func (own *ownCalls) saveSnapshot(r *run) {
	own.inFlight.Add(1)
	go func() {
		defer own.inFlight.Add(-1)
		begun, c := time.Now(), r.cluster
		args := peer.SnapshotRequest{Datacenter: peer.Datacenter, Token: managementToken, Op: peer.SnapshotSave}
		response, archive, err := peer.Snapshot(c.servers[c.leader.Load()].RPC, args, nil)
		if err == nil && (response.Error != "" || len(archive) == 0) {
			err = errors.New("no snapshot: " + response.Error)
		}
		if err != nil {
			c.pool.count(err)
			return
		}
		own.mu.Lock()
		defer own.mu.Unlock()
		own.snapshotSeconds, own.snapshotBytes = time.Since(begun).Seconds(), int64(len(archive))
	}()
}

// verify compares all views with the truth.
func (r *run) verify(p *planner) error {
	last, err := r.phase("verify", p.last())
	if err != nil {
		return err
	}
	r.Between.add(counters{Errors: last.Errors})
	expected := Expected{Digests: map[service]uint64{}, Keys: p.Keys}
	for _, s := range allServices(r.Agents) {
		expected.Digests[s] = p.digest(s)
	}
	verdicts, err := ask[Verdict](r, "Verify", expected)
	for _, v := range verdicts {
		r.CheckedViews += v.Checked
		r.WrongViews += v.Wrong
	}
	return err
}
