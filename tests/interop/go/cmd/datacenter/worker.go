package main

import (
	"io"
	"maps"
	"net/rpc"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"proconsul.test/interop/peer"
)

const (
	// agentsPerWorkerMax keeps a worker below 20,000 descriptors: an agent has up to four connections.
	agentsPerWorkerMax = 2500
	// workerMemory is the soft limit of a worker's memory. With all its agents connected, a worker has up to 850 MB.
	workerMemory = 1280 << 20
	// connectingMax is how many agents of a worker connect at a time before the first phase.
	connectingMax = 16
	// lagTick is the period of the timer whose lateness shows that a worker lacks CPU.
	lagTick = 50 * time.Millisecond
)

// worker is a process that simulates every Stride-th agent. The coordinator calls its exported methods by Go's net/rpc, over
// standard input and output. net/rpc demands exported argument types.
type worker struct {
	network *network
	size    int

	mu         sync.Mutex
	agents     map[int]*agent
	counts     counters
	deliveries []*delivery
	// sent has the time at which each write of this worker's agents began, by its position in the plan.
	sent    map[int]time.Time
	writing int
	lags    []float64
}

// pipes joins two pipes to a connection.
type pipes struct {
	io.Reader
	io.WriteCloser
}

// exitAtEOF ends a worker whose coordinator has gone, also while one of its methods is running.
type exitAtEOF struct{ io.Reader }

func (r exitAtEOF) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil {
		os.Exit(0)
	}
	return n, err
}

func serveWorker() {
	// One thread wastes no CPU on looking for work.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	debug.SetMemoryLimit(workerMemory)
	if err := rpc.RegisterName("Worker", &worker{}); err != nil {
		panic(err)
	}
	rpc.ServeConn(pipes{exitAtEOF{os.Stdin}, os.Stdout})
}

// counters are what clients count during a phase.
type counters struct {
	// Received is bytes from the servers, with TLS and without TCP headers.
	Received, Calls, Dials int64
	// Events are instances that subscriptions delivered outside snapshots. Responses are those to blocking queries.
	Events, Snapshots, Responses int64
	// Errors counts failed attempts by their kind, including those that a retry made good.
	Errors map[string]int
}

func (c *counters) add(more counters) {
	c.Received += more.Received
	c.Calls += more.Calls
	c.Dials += more.Dials
	c.Events += more.Events
	c.Snapshots += more.Snapshots
	c.Responses += more.Responses
	for kind, n := range more.Errors {
		if c.Errors == nil {
			c.Errors = map[string]int{}
		}
		c.Errors[kind] += n
	}
}

// Setup tells a worker which agents it has.
type Setup struct {
	Servers              []string
	Certs                peer.Certs
	Size, Offset, Stride int
	PingTimeout          time.Duration
}

// Connect creates the agents, and starts to connect them a few at a time.
func (w *worker) Connect(s Setup, _ *bool) (err error) {
	if w.network, err = newNetwork(s.Servers, s.Certs, s.PingTimeout); err != nil {
		return err
	}
	w.size, w.agents = s.Size, map[int]*agent{}
	services, queue := allServices(s.Size), make(chan func(), s.Size)
	for node := s.Offset; node < s.Size; node += s.Stride {
		a := newAgent(w, node, services)
		w.agents[node] = a
		p := a.connect()
		queue <- func() { a.start(p) }
	}
	close(queue)
	for range connectingMax {
		go func() {
			for start := range queue {
				start()
			}
		}()
	}
	go w.watchLag()
	return nil
}

func (w *worker) watchLag() {
	for {
		due := time.Now().Add(lagTick)
		time.Sleep(lagTick)
		w.mu.Lock()
		w.lags = append(w.lags, milliseconds(time.Since(due)))
		w.mu.Unlock()
	}
}

// Action is something that all agents, or those of the failing zone, do at once.
type Action int

// The actions.
const (
	NoAction Action = iota
	StartTimers
	DisconnectZone
	DisconnectAll
	Reconnect
	FindLeader
)

// Act starts an action.
func (w *worker) Act(action Action, _ *bool) error {
	w.network.settled.Store(true)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.agents {
		switch {
		case a.pool == nil && action == Reconnect:
			p := a.connect()
			go func() {
				a.start(p)
				a.startTimers(p)
			}()
		case a.pool == nil:
		case action == StartTimers:
			a.startTimers(a.pool)
		case action == DisconnectAll, action == DisconnectZone && inFailingZone(a.node):
			a.disconnect()
			a.pool, a.disconnect = nil, nil
		case action == FindLeader:
			a.probed = time.Time{}
			go a.probe(a.pool)
		}
	}
	return nil
}

// Prepare makes every watcher await the writes that concern it.
func (w *worker) Prepare(plan Plan, _ *bool) error {
	// A collection now makes one during the phase less likely, where it would add to the servers' latency.
	var heap runtime.MemStats
	if runtime.ReadMemStats(&heap); heap.HeapAlloc > heap.NextGC/3*2 {
		runtime.GC()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deliveries, w.sent, w.lags = nil, map[int]time.Time{}, nil
	byService, byKey := map[service][]*delivery{}, map[string][]*delivery{}
	for _, write := range plan.Writes {
		d := &delivery{write: write}
		w.deliveries = append(w.deliveries, d)
		if write.Kind == setKey {
			byKey[write.Key] = append(byKey[write.Key], d)
		}
		for _, s := range write.services() {
			byService[s] = append(byService[s], d)
		}
	}
	for _, a := range w.agents {
		listens := plan.Action == Reconnect || a.pool != nil && !(plan.Action == DisconnectZone && inFailingZone(a.node))
		for _, watch := range a.watches() {
			watch.awaited = nil
			if listens && watch.key != "" {
				watch.awaited = append(watch.awaited, byKey[watch.key]...)
			} else if listens {
				watch.awaited = append(watch.awaited, byService[watch.service]...)
			}
			for _, d := range watch.awaited {
				d.watchers++
				d.missing++
			}
		}
	}
	return nil
}

// Begin schedules the prepared writes of this worker's agents.
func (w *worker) Begin(start time.Time, _ *bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	deliveries, sent := w.deliveries, w.sent
	for i, d := range deliveries {
		a := w.agents[d.Node]
		if !d.byAgent() {
			w.measureLag(d, start.Add(d.At))
			continue
		}
		// A deregistration that follows its registration in the plan begins when the registration is acknowledged.
		if a == nil || a.pool == nil || i > 0 && deliveries[i-1].Kind == register {
			continue
		}
		steps, p := []int{i}, a.pool
		if d.Kind == register && i+1 < len(deliveries) {
			steps = append(steps, i+1)
		}
		w.writing += len(steps)
		time.AfterFunc(time.Until(start.Add(d.At)), func() {
			for _, step := range steps {
				w.mu.Lock()
				sent[step] = time.Now()
				w.mu.Unlock()
				a.perform(p, deliveries[step].write)
				w.mu.Lock()
				deliveries[step].acknowledged = time.Now()
				w.writing--
				w.mu.Unlock()
			}
		})
	}
	return nil
}

// measureLag records how long the worker is busy with other things when the coordinator sends a write.
func (w *worker) measureLag(d *delivery, due time.Time) {
	time.AfterFunc(time.Until(due), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		d.load.Lag = time.Since(due)
	})
}

// Progress is what a phase still waits for.
type Progress struct {
	// Writes are not acknowledged yet, Deliveries have not arrived yet, and Agents lack a leader or a watch.
	Writes, Deliveries, Agents int
}

// Progress reports what is outstanding.
func (w *worker) Progress(_ bool, p *Progress) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.Writes = w.writing
	for _, d := range w.deliveries {
		p.Deliveries += d.missing
	}
	for _, a := range w.agents {
		if a.pool != nil && a.servedSince().IsZero() {
			p.Agents++
		}
	}
	return nil
}

// Report is a worker's part of a phase's result. The maps are by position in the plan.
type Report struct {
	Counts                          counters
	Sent, Acknowledged, First, Last map[int]time.Time
	Load                            map[int]loadDelay
	Watchers, Missing               map[int]int
	// Served has, for each agent that is served, since when.
	Served []time.Time
	// Lags are in milliseconds.
	Lags []float64
}

// Report returns what happened since the last report.
func (w *worker) Report(_ bool, r *Report) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	*r = Report{Counts: w.counts, Sent: maps.Clone(w.sent), Last: map[int]time.Time{}, Watchers: map[int]int{}, Missing: map[int]int{}, Lags: w.lags}
	r.Acknowledged, r.First, r.Load = map[int]time.Time{}, map[int]time.Time{}, map[int]loadDelay{}
	w.counts, w.lags = counters{}, nil
	w.network.drain(&r.Counts)
	for i, d := range w.deliveries {
		r.Watchers[i] = d.watchers
		if d.missing > 0 {
			r.Missing[i] = d.missing
		}
		if !d.last.IsZero() {
			r.First[i], r.Last[i], r.Load[i] = d.first, d.last, d.load
		}
		if !d.acknowledged.IsZero() {
			r.Acknowledged[i] = d.acknowledged
		}
	}
	for _, a := range w.agents {
		if since := a.servedSince(); a.pool != nil && !since.IsZero() {
			r.Served = append(r.Served, since)
		}
	}
	return nil
}

// Expected is what correct watchers show.
type Expected struct {
	Digests map[service]uint64
	Keys    map[string]int
}

// Verdict counts watchers.
type Verdict struct{ Checked, Wrong int }

// Verify compares the watchers of the connected agents with the truth.
func (w *worker) Verify(e Expected, v *Verdict) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.agents {
		if a.pool == nil {
			continue
		}
		for _, watch := range a.watches() {
			v.Checked++
			if watch.key != "" && watch.version != e.Keys[watch.key] || watch.key == "" && watch.view.digest() != e.Digests[watch.service] {
				v.Wrong++
			}
		}
	}
	return nil
}
