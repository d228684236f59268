package main

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"proconsul.test/interop/peer"
)

// The intervals of a Consul client agent.
const (
	tokenTTL          = 30 * time.Second
	queryTime         = 5 * time.Minute
	syncInterval      = time.Minute
	syncRetryInterval = 15 * time.Second
	coordinateMin     = 15 * time.Second
	// coordinateRate is the target for the whole datacenter, in updates a second.
	coordinateRate = 64
	rebalanceMin   = 2 * time.Minute
)

const (
	// writeRetry is the pause before a failed write is repeated.
	writeRetry = time.Second
	// probeRetry is the mean pause of an application that waits for a leader, after its agent has given up on a call.
	probeRetry = 250 * time.Millisecond
)

// syncScale is the factor by which the random part of anti-entropy's interval grows with the cluster.
func syncScale(agents int) time.Duration {
	return time.Duration(max(math.Ceil(math.Log2(float64(agents)/128)), 0) + 1)
}

func coordinateInterval(agents int) time.Duration {
	return max(coordinateMin, time.Duration(agents)*time.Second/coordinateRate)
}

// agent is one simulated client agent. The worker's mutex guards what changes, except where noted.
type agent struct {
	*worker
	node          int
	token         string
	subscriptions []*watch
	queries       []*watch

	// pool and disconnect are nil while the agent is down.
	pool       *pool
	disconnect context.CancelFunc
	// probed is when the agent last found a leader, and zero while it looks for one.
	probed time.Time

	// syncing guards local. Like Consul's, the agent runs one write or one full sync at a time.
	syncing sync.Mutex
	local   [slots]slotState
}

func newAgent(w *worker, node int, services []service) *agent {
	a := &agent{worker: w, node: node, token: uuid(idSecret, node)}
	subscribed, polled := upstreams(node, services)
	for _, s := range subscribed {
		a.subscriptions = append(a.subscriptions, &watch{service: s, view: view{}})
	}
	for _, key := range []string{teamKey(node / teamSize), globalKey, hostKey(node)} {
		a.queries = append(a.queries, &watch{key: key, version: -1})
	}
	if node%balancerEvery == 0 {
		a.queries = append(a.queries, &watch{service: polled, view: view{}})
	}
	return a
}

func (a *agent) watches() []*watch { return slices.Concat(a.subscriptions, a.queries) }

// servedSince returns when the agent had found a leader and set up all its watches, or zero if it has not.
func (a *agent) servedSince() time.Time {
	since := a.probed
	for _, list := range [][]*watch{a.subscriptions, a.queries} {
		for _, w := range list {
			if since.IsZero() || w.established.IsZero() {
				return time.Time{}
			}
			if w.established.After(since) {
				since = w.established
			}
		}
	}
	return since
}

// connect gives the agent a new pool. The caller holds the worker's mutex, and then calls start.
func (a *agent) connect() *pool {
	ctx, cancel := context.WithCancel(context.Background())
	a.pool, a.disconnect = newPool(ctx, a.network, sourceAddress(a.node), a.node%serverCount), cancel
	a.probed = time.Time{}
	for _, w := range a.watches() {
		w.established = time.Time{}
	}
	return a.pool
}

// start does what an agent does when it finds servers, and returns when it has reached the leader.
func (a *agent) start(p *pool) {
	go a.subscribe(p)
	a.resolveToken(p)
	for _, w := range a.queries {
		go a.query(p, w)
	}
	a.sync(p)
	a.probe(p)
}

// startTimers starts the periodic calls, each at a random point of its mean period. The node is the seed, so that all runs make
// the same calls.
func (a *agent) startTimers(p *pool) {
	seeds := rand.New(rand.NewPCG(uint64(a.node), 0))
	newSource := func() *rand.Rand { return rand.New(rand.NewPCG(seeds.Uint64(), seeds.Uint64())) }
	every := func(fixed, random time.Duration, job func()) {
		source := newSource()
		upTo := func(limit time.Duration) time.Duration { return time.Duration(source.Float64() * float64(limit)) }
		repeat(p.ctx, upTo(fixed+random/2), func() time.Duration {
			job()
			return fixed + upTo(random)
		})
	}
	every(tokenTTL, 0, func() { a.resolveToken(p) })
	every(syncInterval, syncScale(a.size)*syncInterval, func() { a.sync(p) })
	every(coordinateInterval(a.size), coordinateInterval(a.size), func() { a.sendCoordinate(p) })
	orders := newSource()
	every(rebalanceMin, time.Minute, func() { p.rebalance(orders.Perm(serverCount)) })
}

func (a *agent) stale() peer.QueryOptions { return peer.QueryOptions{Token: a.token, AllowStale: true} }

// resolveToken refreshes the token and its policies. After a failure the agent goes on with its cache.
func (a *agent) resolveToken(p *pool) {
	args := &tokenRequest{Datacenter: peer.Datacenter, TokenID: a.token, TokenIDType: "secret", QueryOptions: a.stale()}
	response, err := p.call(request{method: "ACL.TokenRead", args: args})
	if err != nil {
		return
	}
	policies := &policiesRequest{Datacenter: peer.Datacenter, QueryOptions: a.stale()}
	for link := range response.field("Token").field("Policies").items() {
		policies.PolicyIDs = append(policies.PolicyIDs, string(link.field("ID").content()))
	}
	if len(policies.PolicyIDs) == 0 {
		p.count(errors.New("a token without its policies"))
		return
	}
	p.call(request{method: "ACL.PolicyResolve", args: policies})
}

// sync runs anti-entropy, and schedules another attempt if it fails.
func (a *agent) sync(p *pool) {
	if a.fullSync(p) != nil && p.ctx.Err() == nil {
		time.AfterFunc(syncRetryInterval+stagger(syncScale(a.size)*syncRetryInterval), func() { a.sync(p) })
	}
}

// fullSync reads the node's instances and checks, and compares their IDs with its own.
func (a *agent) fullSync(p *pool) error {
	a.syncing.Lock()
	defer a.syncing.Unlock()
	args := &peer.NodeSpecificRequest{Datacenter: peer.Datacenter, Node: nodeName(a.node), QueryOptions: a.stale()}
	args.MaxStaleDuration = 2 * time.Second
	services, err := p.call(request{method: "Catalog.NodeServiceList", args: args})
	if err != nil {
		return err
	}
	checks, err := p.call(request{method: "Health.NodeChecks", args: args})
	if err != nil {
		return err
	}
	for slot, state := range a.local {
		if id := []byte(instanceID(a.node, slot, state.Generation)); !bytes.Contains(services, id) || !bytes.Contains(checks, id) {
			p.count(errors.New("anti-entropy missed an instance"))
			break
		}
	}
	return nil
}

func (a *agent) sendCoordinate(p *pool) {
	args := &coordinateRequest{Datacenter: peer.Datacenter, Node: nodeName(a.node), Token: a.token}
	for range 8 {
		args.Coord.Vec = append(args.Coord.Vec, rand.NormFloat64()/1000)
	}
	args.Coord.Error, args.Coord.Adjustment, args.Coord.Height = rand.Float64()/2, rand.NormFloat64()/1e5, 1e-5+rand.Float64()/1e4
	p.call(request{method: "Coordinate.Update", args: args, isWrite: true})
}

// probe repeats a consistent read, which only a leader with a quorum can serve, until it succeeds.
func (a *agent) probe(p *pool) {
	args := peer.Get(hostKey(a.node), 0, 0)
	args.Token, args.RequireConsistent = a.token, true
	for {
		if _, err := p.call(request{method: "KVS.Get", args: &args}); err == nil {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.probed = time.Now()
			return
		}
		if !sleep(p.ctx, stagger(2*probeRetry)) {
			return
		}
	}
}

// queryRequest returns the RPC of a blocking query. The team's keys are read in the default mode, which needs the leader.
func (a *agent) queryRequest(w *watch, wait time.Duration) request {
	options := a.stale()
	options.MinQueryIndex, options.MaxQueryTime = w.index, wait
	r := request{wait: wait}
	switch team := a.node / teamSize; w.key {
	case "":
		r.method = "Health.ServiceNodes"
		r.args = &peer.ServiceSpecificRequest{Datacenter: peer.Datacenter, ServiceName: w.service.name(), QueryOptions: options}
	case teamKey(team):
		options.AllowStale = false
		r.method, r.args = "KVS.List", &peer.KeyRequest{Datacenter: peer.Datacenter, Key: teamPrefix(team), QueryOptions: options}
	default:
		r.method, r.args = "KVS.Get", &peer.KeyRequest{Datacenter: peer.Datacenter, Key: w.key, QueryOptions: options}
	}
	return r
}

// query keeps a blocking query until the agent disconnects, with the back-off of Consul's agent cache.
func (a *agent) query(p *pool, w *watch) {
	// The first wait is shorter, so that the queries of all agents do not expire together.
	wait := time.Second + stagger(queryTime)
	for failures := 0; ; {
		a.mu.Lock()
		r, blocks := a.queryRequest(w, wait), w.index > 0
		a.mu.Unlock()
		r.inFlight = func(inFlight bool) {
			a.mu.Lock()
			defer a.mu.Unlock()
			if !inFlight {
				w.established = time.Time{}
			} else if blocks && w.established.IsZero() {
				w.established = time.Now()
			}
		}
		response, err := p.call(r)
		if p.ctx.Err() != nil {
			return
		}
		if err != nil {
			if failures++; failures > 3 {
				pause := min(time.Second<<min(failures-3, 6), time.Minute)
				sleep(p.ctx, pause+stagger(pause))
			}
			continue
		}
		if failures = 0; blocks {
			wait = queryTime
		}
		a.mu.Lock()
		w.replace(response, time.Now())
		a.counts.Responses++
		a.mu.Unlock()
	}
}

// perform makes a change to the agent's instances, and repeats its RPC until a server acknowledges it.
func (a *agent) perform(p *pool, w write) {
	a.syncing.Lock()
	defer a.syncing.Unlock()
	state := &a.local[w.Slot]
	r := request{method: "Catalog.Register", isWrite: true}
	switch w.Kind {
	case deregister:
		r.method = "Catalog.Deregister"
		r.args = &deregisterRequest{Datacenter: peer.Datacenter, Node: nodeName(a.node), ServiceID: instanceID(a.node, w.Slot, 0), Token: a.token}
	case register:
		state.Generation = 1
	case setCheck:
		state.Version = max(state.Version, w.Version)
	}
	if r.args == nil {
		instance, check := instanceRecords(a.node, w.Slot, *state)
		r.args = registration(a.node, a.token, instance, check)
	}
	for {
		// An earlier attempt may have removed the instance without being acknowledged.
		if _, err := p.call(r); err == nil || w.Kind == deregister && strings.Contains(err.Error(), "Unknown service") {
			return
		}
		if !sleep(p.ctx, writeRetry) {
			return
		}
	}
}
