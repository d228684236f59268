package main

import (
	"math/rand/v2"
	"time"
)

// checkChangeRate is the number of checks that change their status each second, in the whole datacenter.
const checkChangeRate = 5

// pace has the rates and lengths of a run. Both programs get the same.
type pace struct {
	// Rest is the length of the phase at rest. Window is the least length of the phases that have no length of their own.
	Rest, Window time.Duration
	// Replacements is the number of instances that a deployment replaces each second.
	Replacements int
	// Detection is the time over which gossip would report the nodes of a zone.
	Detection time.Duration
	// Grace is how long a phase may go on after its last planned write.
	Grace time.Duration
	// PingTimeout is how long a client waits for the reply to a keepalive.
	PingTimeout time.Duration
}

func paceFor(agents int, quick bool) pace {
	const s = time.Second
	p := pace{Rest: 15 * s, Window: 5 * s, Replacements: max(100, agents/40), Detection: 5 * s, Grace: 45 * s, PingTimeout: keepaliveTimeout}
	if quick {
		p.Rest, p.Window, p.Detection, p.Grace = 3*s, 2*s, 2*s, 30*s
	}
	p.Detection = max(p.Detection, time.Duration(agents)*time.Millisecond)
	p.Grace = max(p.Grace, time.Duration(agents)*9*time.Millisecond)
	return p
}

type writeKind int

const (
	// register adds generation 1 of an instance, and deregister removes generation 0.
	register writeKind = iota
	deregister
	setCheck
	setLiveness
	setKey
)

// write is one planned change.
type write struct {
	// At is the time from the start of the phase.
	At                  time.Duration
	Kind                writeKind
	Node, Slot, Version int
	Failed              bool
	Key                 string
	// Marker is set on the write to node 0 by which an agent proves that its subscriptions work again. It is not in the
	// percentiles.
	Marker bool
}

// byAgent is false for the writes that the coordinator makes in place of the leader or of an operator.
func (w write) byAgent() bool { return w.Kind <= setCheck }

// services returns the services whose watchers see the write.
func (w write) services() (all []service) {
	for slot := range slots {
		if w.Kind == setLiveness || w.byAgent() && slot == w.Slot {
			all = append(all, serviceOf(w.Node, slot))
		}
	}
	return all
}

// Plan is what happens in a phase.
type Plan struct {
	// Length is the least length of the phase. It covers all writes.
	Length time.Duration
	Writes []write
	// Action is what the agents do at the start.
	Action Action
}

// planner makes plans, and keeps the truth that they lead to.
type planner struct {
	pace
	truth
	random *rand.Rand
	plan   Plan
}

func newPlanner(agents int, p pace) *planner {
	return &planner{pace: p, truth: truth{make([]nodeState, agents), map[string]int{}}, random: rand.New(rand.NewPCG(1, 2))}
}

// phase is one part of a run.
type phase struct {
	name, title string
	plan        func(*planner)
}

// phases are in the order in which they run. The leader dies last, so that all other phases have three servers.
var phases = []phase{
	{"rest", "at rest", func(p *planner) { p.plan.Length = p.Rest }},
	// Node 0's check changes again and again, and each change goes to every agent. This shows the cost of an event.
	{"broadcast", "a change that all watch", func(p *planner) {
		p.plan.Length = p.Window
		count := min(max(40000/len(p.Nodes), 4), int(10*p.Window.Seconds()))
		for i := range count {
			p.setLiveness(spread(p.Window, i, count), 0, false)
		}
	}},
	// Each agent registers a new instance, with a passing check, and then deregisters the old one.
	{"deploy", "deployment", func(p *planner) { p.deploy(len(p.Nodes), 0) }},
	// The deployment goes on with other instances while a client saves a snapshot from the leader.
	{"snapshot", "snapshot under load", func(p *planner) {
		p.deploy(min(len(p.Nodes), p.Replacements*int(p.Window.Seconds())), 1)
	}},
	// A fifth of the agents disconnect, and their nodes are marked as failed.
	{"zone", "a zone fails", func(p *planner) {
		p.plan.Action = DisconnectZone
		p.setZone(true)
	}},
	// All agents have lost their connections, and reconnect in the same instant with the indexes they had. A failed zone is among
	// them, and is marked as alive.
	{"return", "all agents return", func(p *planner) {
		p.plan.Action, p.plan.Length = Reconnect, p.Window
		p.mark()
		p.setZone(false)
	}},
	// The leader gets SIGKILL, and in the same instant every agent makes a call that needs a leader.
	{"leader", "the leader is killed", func(p *planner) {
		p.plan.Action, p.plan.Length = FindLeader, p.Window
		p.mark()
	}},
}

func phaseNames() (names []string) {
	for _, p := range phases {
		names = append(names, p.name)
	}
	return names
}

// next returns the plan of a phase.
func (p *planner) next(of phase) Plan {
	p.plan = Plan{}
	of.plan(p)
	p.changeChecks()
	return p.plan
}

// last returns the plan that comes before the views are compared. It changes the keys that many agents watch, so that a blocking
// query which no longer works shows an old version.
func (p *planner) last() Plan {
	p.plan = Plan{}
	p.setKey(0, globalKey)
	for team := range teams(len(p.Nodes)) {
		p.setKey(0, teamKey(team))
	}
	return p.plan
}

func spread(over time.Duration, i, count int) time.Duration {
	return over * time.Duration(i) / time.Duration(count)
}

func (p *planner) add(w write) { p.plan.Writes = append(p.plan.Writes, w) }

// slotFor gives each purpose another slot of the node: 0 and 1 are the two deployments, and 2 is the changing checks.
func slotFor(node, purpose int) int { return (node + node/slots + purpose) % slots }

// deploy replaces one instance on each of `count` nodes, and changes one team's release key each second.
func (p *planner) deploy(count, purpose int) {
	p.plan.Length = time.Duration(count) * time.Second / time.Duration(p.Replacements)
	for i, node := range p.random.Perm(len(p.Nodes))[:count] {
		w := write{At: spread(p.plan.Length, i, count), Kind: register, Node: node, Slot: slotFor(node, purpose)}
		p.Nodes[node].Slots[w.Slot].Generation = 1
		p.add(w)
		w.Kind = deregister
		p.add(w)
	}
	for at := time.Second / 2; at < p.plan.Length; at += time.Second {
		p.setKey(at, teamKey(p.random.IntN(teams(len(p.Nodes)))))
	}
}

func (p *planner) setKey(at time.Duration, key string) {
	p.Keys[key]++
	p.add(write{At: at, Kind: setKey, Key: key, Version: p.Keys[key]})
}

func (p *planner) setLiveness(at time.Duration, node int, failed bool) {
	state := &p.Nodes[node]
	state.Version++
	state.Failed = failed
	p.add(write{At: at, Kind: setLiveness, Node: node, Version: state.Version, Failed: failed})
}

func (p *planner) mark() {
	p.setLiveness(0, 0, false)
	p.plan.Writes[len(p.plan.Writes)-1].Marker = true
}

func (p *planner) setZone(failed bool) {
	for i, node := range p.random.Perm(len(p.Nodes)) {
		if inFailingZone(node) && p.Nodes[node].Failed != failed {
			p.plan.Length = max(p.plan.Length, p.Detection)
			p.setLiveness(spread(p.Detection, i, len(p.Nodes)), node, failed)
		}
	}
}

// changeChecks makes checks outside the failing zone fail and recover, for the length of the plan.
func (p *planner) changeChecks() {
	count, node := int(p.plan.Length.Seconds()*checkChangeRate), 0
	for i := range count {
		if i%2 == 0 {
			for node = failingZone; inFailingZone(node); {
				node = p.random.IntN(len(p.Nodes))
			}
		}
		slot := slotFor(node, 2)
		state := &p.Nodes[node].Slots[slot]
		state.Version++
		p.add(write{At: spread(p.plan.Length, 2*i+1, 2*count), Kind: setCheck, Node: node, Slot: slot, Version: state.Version})
	}
}
