package main

import (
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"proconsul.test/interop/peer"
)

type instanceKey struct{ node, generation int32 }

// view is the instances of one service, as one watcher knows them.
type view map[instanceKey]instance

func (v view) digest() (sum uint64) {
	for _, one := range v {
		sum += one.digest()
	}
	return sum
}

// delivery follows one write to the watchers of one worker.
type delivery struct {
	write
	watchers, missing int
	// acknowledged is set if an agent of this worker made the write. first and last are when watchers saw it.
	acknowledged, first, last time.Time
	cpuAtFirst                time.Duration
	load                      loadDelay
}

// loadDelay is what a worker, which has one thread for all its agents, may have added to the latency of a write.
type loadDelay struct {
	// Lag is how late a timer ran that was due when the coordinator sent the write. It is zero for an agent's write.
	Lag time.Duration
	// CPU is what the worker used between its first and its last watcher.
	CPU time.Duration
}

// arrive records that one more watcher shows the write.
func (d *delivery) arrive(now time.Time) {
	d.missing--
	d.last = now
	if d.first.IsZero() {
		d.first, d.cpuAtFirst = now, peer.CPU(os.Getpid())
	} else if d.missing == 0 {
		d.load.CPU = peer.CPU(os.Getpid()) - d.cpuAtFirst
	}
}

// watch is a subscription or a blocking query. The worker's mutex guards it.
type watch struct {
	// It watches a key if key is set, and otherwise a service.
	key     string
	service service

	index   uint64
	version int
	view    view
	// loading is set while a subscription's view is not yet a whole snapshot.
	loading bool
	// established is when the watch was last set up, and zero while it is not.
	established time.Time
	// awaited has the writes of this phase that the watcher has not seen yet.
	awaited []*delivery
}

// shows reports whether the watcher's state includes the write. Judging by state, and not by events, also credits a write that
// arrives in a snapshot or together with a later write.
func (w *watch) shows(write *write) bool {
	if write.Kind == setKey {
		return w.version >= write.Version
	}
	node := int32(write.Node)
	old, hasOld := w.view[instanceKey{node, 0}]
	replacement, hasReplacement := w.view[instanceKey{node, 1}]
	switch write.Kind {
	case register:
		return hasReplacement
	case deregister:
		return !hasOld
	case setCheck:
		return int(old.checkVersion) >= write.Version
	default:
		return int(max(old.nodeVersion, replacement.nodeVersion)) >= write.Version
	}
}

// anyNode makes settle look at all awaited writes.
const anyNode = -1

// settle credits the awaited writes to a node that the watcher now shows.
func (w *watch) settle(node int, now time.Time) {
	w.awaited = slices.DeleteFunc(w.awaited, func(d *delivery) bool {
		if node != anyNode && d.Node != node || !w.shows(&d.write) {
			return false
		}
		d.arrive(now)
		return true
	})
}

// Fields of a subscription's event.
const (
	eventIndex       protowire.Number = 1
	eventEnd         protowire.Number = 2
	eventNewSnapshot protowire.Number = 3
	eventBatch       protowire.Number = 4
	eventHealth      protowire.Number = 10
)

// reset forgets the view, so that a snapshot has to follow.
func (w *watch) reset() {
	clear(w.view)
	w.index, w.loading, w.established = 0, true, time.Time{}
}

// apply takes one event of a subscription.
func (w *watch) apply(event []byte, now time.Time, counts *counters) {
	var index uint64
	for field, value := range protoFields(event) {
		switch field {
		case eventIndex:
			index = value.Number
		case eventNewSnapshot:
			w.reset()
		case eventEnd:
			w.loading, w.established = false, now
			w.settle(anyNode, now)
			counts.Snapshots++
		case eventBatch:
			for _, inner := range protoFields(value.Bytes) {
				w.update(protoField(inner.Bytes, eventHealth).Bytes, now, counts)
			}
		case eventHealth:
			w.update(value.Bytes, now, counts)
		}
	}
	if !w.loading {
		w.index = index
	}
}

// update takes a ServiceHealthUpdate.
func (w *watch) update(message []byte, now time.Time, counts *counters) {
	one := protoInstance(protoField(message, 2).Bytes)
	if deregistered := protoField(message, 1).Number != 0; deregistered {
		delete(w.view, one.key())
	} else {
		w.view[one.key()] = one
	}
	if !w.loading {
		w.settle(int(one.node), now)
		counts.Events++
	}
}

// replace takes the response to a blocking query.
func (w *watch) replace(response packed, now time.Time) {
	clear(w.view)
	for name, value := range response.fields() {
		switch string(name) {
		case "Index":
			w.index = max(value.number(), 1)
		case "Nodes":
			for entry := range value.items() {
				one := packedInstance(entry)
				w.view[one.key()] = one
			}
		case "Entries":
			for entry := range value.items() {
				if string(entry.field("Key").content()) == w.key {
					w.version = trailingNumber(entry.field("Value").content())
				}
			}
		}
	}
	w.settle(anyNode, now)
}
