package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"proconsul.test/raft/control"
)

const (
	writers = 4
	// writePause leaves processor time to the servers.
	writePause = 10 * time.Millisecond
	// writeLimit is the time after which a writer turns from a paused server to the next.
	writeLimit = time.Second
	// notLeader promises that nothing was appended.
	notLeader = refusal("node is not the leader")
)

// history has the answers that writers got and the entries that servers showed, and checks a cluster against them.
type history struct {
	*cluster
	entries    map[uint64]sighting
	comparedTo uint64
	compared   int // pairs of equal entries on servers of different kinds
	keys       atomic.Int64

	answers      sync.Mutex // of the fields below
	acknowledged map[string]string
	refused      []string
	led          map[kind]int // acknowledged writes by the leader's kind
	staleRead    error
}

// sighting is an entry with the first server that showed it.
type sighting struct {
	entry control.Entry
	at    *node
}

func newHistory(c *cluster) *history {
	return &history{cluster: c, entries: map[uint64]sighting{}, acknowledged: map[string]string{}, led: map[kind]int{}}
}

// underWrites runs steps while the writers write.
func (h *history) underWrites(steps func()) {
	var stop atomic.Bool
	var running sync.WaitGroup
	defer running.Wait()
	defer stop.Store(true)
	for at := range writers {
		running.Add(1)
		go func() {
			defer running.Done()
			for ; !stop.Load(); time.Sleep(writePause) {
				if nodes := h.all(); !h.write(nodes[at%len(nodes)]) {
					at++
				}
			}
		}()
	}
	steps()
}

// write sets a new key. Some writes have extensions, some are large, and some are read back from any server.
func (h *history) write(n *node) bool {
	number := int(h.keys.Add(1))
	request := control.Request{Op: "set", Key: fmt.Sprint("key/", number), Value: strings.Repeat("v", 1+number%40)}
	if number%7 == 0 {
		request.Extensions = request.Key
	}
	if number%499 == 0 {
		request.Value = strings.Repeat("v", 70_000)
	}
	_, err := n.call(request, writeLimit)
	var stale error
	if nodes := h.all(); err == nil && number%11 == 0 {
		reader := nodes[number%len(nodes)]
		reply, err := reader.call(control.Request{Op: "get", Key: request.Key}, writeLimit/10)
		if err == nil && reply.Value != request.Value {
			stale = fmt.Errorf("a consistent read at %v lacks %s, which %v had acknowledged", reader, request.Key, n)
		}
	}
	h.answers.Lock()
	defer h.answers.Unlock()
	h.staleRead = errors.Join(h.staleRead, stale)
	if err == nil {
		h.acknowledged[request.Key] = request.Value
		h.led[n.kind]++
	} else if errors.Is(err, notLeader) {
		h.refused = append(h.refused, request.Key)
	}
	return err == nil
}

// awaitWrites waits until so many more writes are acknowledged.
func (h *history) awaitWrites(more int) {
	count := func() int {
		h.answers.Lock()
		defer h.answers.Unlock()
		return len(h.acknowledged)
	}
	wanted := count() + more
	h.until(func() error {
		if count() < wanted {
			return errors.New("writes are not acknowledged")
		}
		return nil
	})
}

// compareLogs compares every field of the committed entries after an index, as far as the running servers have them.
func (h *history) compareLogs(after uint64) {
	_, last := h.settle()
	for _, n := range h.running() {
		for _, entry := range h.ask(n, control.Request{Op: "entries", Index: last, Count: int(last - after)}).Entries {
			first, seen := h.entries[entry.Index]
			switch {
			case !seen:
				h.entries[entry.Index] = sighting{entry, n}
			case first.entry != entry:
				failf("logs differ:\n%v has %.400s\n%v has %.400s", first.at, fmt.Sprint(first.entry), n, fmt.Sprint(entry))
			case first.at.kind != n.kind:
				h.compared++
			}
		}
	}
	if len(h.running()) == len(h.nodes) {
		h.comparedTo = last
	}
}

// equalStates returns the values that all servers have. No writer runs.
func (h *history) equalStates() map[string]string {
	states := make([]control.Reply, len(h.nodes))
	h.until(func() error { // a write that its writer gave up may still be under way
		for at, n := range h.nodes {
			if states[at] = h.ask(n, control.Request{Op: "state"}); states[at].Index != states[0].Index {
				return fmt.Errorf("%v is at %d, and %v at %d", h.nodes[0], states[0].Index, n, states[at].Index)
			}
		}
		return nil
	})
	for at, n := range h.nodes {
		if states[at].Chain != states[0].Chain || !maps.Equal(states[at].Values, states[0].Values) {
			failf("the states of %v and %v differ at index %d", h.nodes[0], n, states[0].Index)
		}
		if servers := h.status(n).Servers; !slices.Equal(servers, h.servers()) {
			failf("%v has the configuration %v in place of %v", n, servers, h.servers())
		}
	}
	return states[0].Values
}

// verify checks logs and states against each other and against all answers. No writer runs.
func (h *history) verify() {
	h.compareLogs(0)
	values := h.equalStates()
	for key, value := range h.acknowledged {
		if values[key] != value {
			failf("%s was acknowledged, and is lost", key)
		}
	}
	for _, key := range h.refused {
		if _, there := values[key]; there {
			failf("%s was refused or replaced by a restore, and is there", key)
		}
	}
	if h.staleRead != nil {
		failf("%w", h.staleRead)
	}
}
