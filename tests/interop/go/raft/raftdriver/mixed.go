package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"proconsul.test/raft/control"
)

const (
	// trailingLogs is less than hashicorp/raft's batch of 64 entries. A Go leader then sends a snapshot, and never the
	// uncommitted entries that raft-boltdb keeps below an installed one.
	trailingLogs = 32
	segmentBytes = 16 << 10
	shortTimeout = 500 * time.Millisecond
	// restoreTimeout keeps the leader in place on a busy machine. A restore is not replicated as an entry, so
	// hashicorp/raft's states can differ if its leader is deposed meanwhile.
	restoreTimeout = 4 * time.Second
)

// mixed runs the scenarios side by side, as they mostly wait.
func mixed() error {
	seed := flag.Uint64("seed", 1, "seed of the order and the victims of faults")
	rounds := flag.Int("rounds", 16, "number of random faults")
	scenarios := map[string]struct {
		timeout  time.Duration
		founders []kind
		steps    func(*history)
	}{
		"faults":    {shortTimeout, []kind{goKind, rustKind, goKind, rustKind, rustKind}, func(h *history) { faults(h, *seed, *rounds) }},
		"snapshots": {2 * shortTimeout, []kind{rustKind, goKind, rustKind, goKind}, snapshots},
		"replace":   {2 * shortTimeout, []kind{goKind, goKind, goKind}, replacement},
		"restore":   {restoreTimeout, []kind{rustKind, goKind, rustKind, goKind}, restores},
	}
	names := parseFlags(slices.Sorted(maps.Keys(scenarios))...)
	return sideBySide(names, func(name string) {
		it, begun := scenarios[name], time.Now()
		settings := control.Settings{
			TimeoutMs: it.timeout.Milliseconds(), TrailingLogs: trailingLogs, SegmentBytes: segmentBytes, SerialHeartbeats: true,
		}
		withCluster(settings, it.founders, func(c *cluster) {
			h := newHistory(c)
			it.steps(h)
			h.verify()
			figures := fmt.Sprintf("%d writes under Go leaders, %d under Rust leaders, %d entries compared across kinds",
				h.led[goKind], h.led[rustKind], h.compared)
			if min(h.led[goKind], h.led[rustKind], h.compared) == 0 {
				failf("too little was tested: %s", figures)
			}
			fmt.Printf("ok raft/%s: %s, %d terms, %.0f s\n", name, figures, c.status(c.nodes[0]).Term, time.Since(begun).Seconds())
		})
	})
}

// sideBySide runs a scenario for each case at the same time, and returns all failures.
func sideBySide[T any](cases []T, scenario func(T)) (failures error) {
	results := make(chan error)
	for _, it := range cases {
		go func() {
			err := attempt(func() { scenario(it) })
			if err != nil {
				err = fmt.Errorf("FAIL raft/%v: %w", it, err)
			}
			results <- err
		}()
	}
	for range cases {
		failures = errors.Join(failures, <-results)
	}
	return failures
}

// faults brings every fault about under a leader of each kind, in a random order. All servers catch up after each.
func faults(h *history, seed uint64, rounds int) {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(nodes []*node) *node { return nodes[random.IntN(len(nodes))] }
	outage := func(name string, stop func(*node), victims ...*node) {
		h.note("%s %v", name, victims)
		for _, n := range victims {
			stop(n)
		}
		switch random.IntN(3) {
		case 0: // they return before, during or after the election
			time.Sleep(time.Duration(random.Int64N(int64(3 * shortTimeout))))
		case 1:
			h.lead(pick(h.running()))
		case 2:
			h.compact()
		}
	}
	all := []func(leader *node){
		func(leader *node) { outage("pause", (*node).pause, leader) },
		func(leader *node) { outage("kill", (*node).kill, leader) },
		func(leader *node) { outage("pause", (*node).pause, pick(h.nodes), pick(h.except(leader))) },
		func(leader *node) { outage("kill", (*node).kill, pick(h.nodes), pick(h.except(leader))) },
		func(*node) { h.killAll() },
		func(leader *node) { // leaves a tail of the log that the next leader does not have
			h.note("kill the followers, then pause %v", leader)
			for _, n := range h.except(leader) {
				n.kill()
			}
			time.Sleep(5 * writePause)
			leader.pause()
			for _, n := range h.except(leader) {
				n.start()
			}
			h.mark()
		},
		func(leader *node) {
			n := pick([]*node{leader, pick(h.nodes)})
			h.change("demote", n, false)
			h.change("add", n, true)
		},
		func(leader *node) {
			old := pick([]*node{leader, pick(h.nodes)})
			h.replace(old, old.kind)
		},
	}
	h.underWrites(func() {
		var order []int
		for round := range rounds {
			if len(order) == 0 {
				order = random.Perm(len(all) * len(kinds))
			}
			h.note("seed %d, round %d", seed, round)
			leader := pick(h.ofKind(kinds[order[0]/len(all)]))
			h.lead(leader)
			h.awaitWrites(1 + random.IntN(trailingLogs))
			all[order[0]%len(all)](leader)
			order = order[1:]
			h.heal()
		}
	})
}

// snapshots has a leader of each kind send its snapshot to a follower of the other, which then starts from it and leads.
func snapshots(h *history) {
	h.underWrites(func() {
		for _, kind := range kinds {
			leader, follower := h.ofKind(kind)[0], h.ofKind(kind.other())[1]
			var pause time.Duration
			h.until(func() error { // after an election the sender is unknown
				h.lead(leader)
				h.settle()
				before := h.status(leader)
				h.note("kill %v", follower)
				follower.kill()
				h.compact()
				// A Rust leader keeps the entries that it is trying to send, until that try has failed.
				pause += shortTimeout
				time.Sleep(pause)
				h.heal()
				if after := h.status(follower); !before.Leads || after.Term != before.Term || after.Replaced == 0 {
					return fmt.Errorf("%v got no snapshot from %v", follower, leader)
				}
				return nil
			})
			follower.kill()
			h.heal()
			h.lead(follower)
			h.awaitWrites(trailingLogs)
		}
	})
}

// replacement replaces Go servers by Rust servers one at a time, and goes back. The first newcomer gets the whole log.
func replacement(h *history) {
	h.underWrites(func() {
		h.awaitWrites(trailingLogs)
		for _, kind := range []kind{rustKind, goKind} {
			for _, old := range h.all() {
				h.replace(old, kind)
				h.compact()
			}
		}
	})
}

// restores has a leader of each kind replace the state, by snapshots from before and from beyond the end of its log.
func restores(h *history) {
	for round, kind := range []kind{rustKind, goKind, rustKind, goKind} {
		leader := h.ofKind(kind)[round/2]
		h.lead(leader)
		h.underWrites(func() { h.awaitWrites(trailingLogs) })
		h.verify()
		request := control.Request{Op: "restore", Index: 1 + uint64(round/2)*(h.comparedTo+1000), Count: 100 + round, Bytes: 1000 + round}
		h.note("restore at %v", leader)
		h.until(func() error { // a busy machine may cost the lease before the restore begins
			h.lead(leader)
			_, err := leader.call(request, patience)
			if err != nil && !errors.Is(err, notLeader) {
				failf("%w", err)
			}
			return err
		})
		if _, index := h.settle(); index <= request.Index {
			failf("the log goes on at %d after a restore of index %d", index, request.Index)
		}
		restored := map[string]string{}
		for n := range request.Count {
			key := fmt.Sprint("restored/", n)
			restored[key] = strings.Repeat("r", request.Bytes)
			delete(h.acknowledged, key)
		}
		h.refused = slices.AppendSeq(h.refused, maps.Keys(h.acknowledged))
		h.acknowledged = restored
		h.verify()
	}
	h.killAll()
	h.heal()
}

// compact has the running servers drop the entries that a stopped one needs next.
func (h *history) compact() {
	h.awaitWrites(2 * trailingLogs)
	h.compareLogs(h.comparedTo)
	h.note("snapshots at %v", h.running())
	for _, n := range h.running() {
		h.ask(n, control.Request{Op: "snapshot"})
	}
}

func (h *history) replace(old *node, kind kind) {
	n := h.start(kind)
	h.change("add", n, false)
	h.change("add", n, true)
	h.compareLogs(0)
	h.remove(old)
}

func (h *history) killAll() {
	h.note("kill all")
	for _, n := range h.nodes {
		n.kill()
	}
}

func (h *history) heal() {
	h.note("heal")
	for _, n := range h.nodes {
		n.revive()
	}
	h.compareLogs(h.comparedTo)
}
