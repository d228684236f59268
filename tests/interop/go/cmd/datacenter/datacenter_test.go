package main

import (
	"encoding/binary"
	"encoding/xml"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"proconsul.test/interop/peer"
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPercentileIsTheNearestRank(t *testing.T) {
	var values []float64
	for i := 200; i > 0; i-- {
		values = append(values, float64(i))
	}
	equal(t, []float64{percentile(values, 0.5), percentile(values, 0.99), percentile(values, 1)}, []float64{100, 198, 200})
	equal(t, percentile([]float64{7, 3}, 0.99), 7)
	equal(t, percentile(nil, 0.5), 0)
}

func TestNumbersAndRatios(t *testing.T) {
	for value, text := range map[float64]string{0: "0", 0.0512: "0.051", 2.345: "2.35", 1234567: "1,234,567"} {
		equal(t, cell{value: value}.String(), text)
	}
	for theirs, text := range map[float64]string{0: "–", 0.5: "2.0x", 8.04: "1/8.0", 31.6: "1/32", math.NaN(): "–"} {
		equal(t, ratio(cell{value: 1}, cell{value: theirs}), text)
	}
}

func TestIntervalsGrowWithTheClusterAsInConsul(t *testing.T) {
	equal(t, []time.Duration{syncScale(50), syncScale(128), syncScale(129), syncScale(1000), syncScale(10000)}, []time.Duration{1, 1, 2, 4, 8})
	equal(t, coordinateInterval(100), 15*time.Second)
	equal(t, coordinateInterval(6400), 100*time.Second)
}

func TestAWriteIsTimedToItsLastWatcherInAnyWorker(t *testing.T) {
	start := time.Unix(1000, 0)
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	// Write 0 arrives everywhere, write 1 has no watcher, write 2 misses a watcher, and write 3 is the marker.
	plan := Plan{Writes: []write{{}, {}, {}, {Marker: true}}}
	reports := []Report{
		{Sent: map[int]time.Time{0: at(10), 1: at(10)}, Last: map[int]time.Time{0: at(15), 2: at(110)}, Served: []time.Time{at(250)}},
		{Sent: map[int]time.Time{2: at(100)}, Last: map[int]time.Time{0: at(30), 3: at(500)}, Missing: map[int]int{2: 1}},
	}
	var o outcome
	o.addTimes(plan, reports, start, at(1100))
	equal(t, []float64{float64(o.Timed), o.P50, o.P99, o.AllServed}, []float64{2, 20, 1000, 0.5})
}

func TestASlowWriteIsDividedBetweenTheServersAndTheLoad(t *testing.T) {
	start := time.Unix(1000, 0)
	at := func(ms time.Duration) map[int]time.Time {
		return map[int]time.Time{0: start.Add(ms * time.Millisecond)}
	}
	busy := loadDelay{Lag: time.Millisecond, CPU: 20 * time.Millisecond}
	reports := []Report{
		{First: at(16), Last: at(40), Watchers: map[int]int{0: 5}, Load: map[int]loadDelay{0: busy}},
		{First: at(14), Last: at(20), Watchers: map[int]int{0: 2}},
		{Sent: at(10), Acknowledged: at(13)},
	}
	var o outcome
	o.addTimes(Plan{Writes: []write{{}}}, reports, start, start.Add(time.Second))
	equal(t, o.Slowest, []timedWrite{{Watchers: 7, AcknowledgedMs: 3, FirstMs: 4, LatencyMs: 30, Load: busy}})
}

func TestUsageSaysWhoSaturatedTheMachine(t *testing.T) {
	at := func(second int64, server, killed, worker, idle float64) sample {
		return sample{time.Unix(second, 0), []float64{server, killed}, []float64{0, worker}, idle, []int64{second, 1}, []int64{1, 1}}
	}
	// The machine is half idle, then saturated by the server, and then by the worker.
	u := usageOf([]sample{at(0, 0, 5, 0, 0), at(1, 0.5, 0, 0.5, 1), at(2, 2, 0, 1, 1), at(3, 2.5, 0, 2, 1)}, 2)
	equal(t, []float64{u.CPU, u.LoadCPU, u.OtherCPU, u.Saturated, u.LoadLimited, float64(u.Resident)}, []float64{2.5, 2, 0.5, 2, 1, 3})
}

func TestSocketsAreReadFromAListing(t *testing.T) {
	listing := "ESTAB 0 0 127.0.0.1:1 127.0.0.1:2 cubic bytes_sent:77 bytes_acked:78\nESTAB 0 0 127.0.0.1:2 127.0.0.1:1 cubic\n"
	equal(t, parseSockets(listing), map[string]int64{"127.0.0.1:1 127.0.0.1:2": 77})
}

func TestMessagesDoNotDependOnFrameBoundaries(t *testing.T) {
	want := []string{"first", "", "a longer third message"}
	var wire []byte
	for _, message := range want {
		wire = append(binary.BigEndian.AppendUint32(append(wire, 0), uint32(len(message))), message...)
	}
	for size := 1; size <= len(wire); size++ {
		var got []string
		var partial []byte
		for chunk := range slices.Chunk(slices.Clone(wire), size) {
			partial = splitMessages(partial, chunk, func(message []byte) { got = append(got, string(message)) })
			clear(chunk) // The framer reuses its buffer.
		}
		equal(t, got, want)
	}
}

func TestTheDeploymentReplacesATenthAndPlansRepeat(t *testing.T) {
	plans := func() (all []Plan) {
		p := newPlanner(400, paceFor(400, false))
		for _, phase := range phases {
			all = append(all, p.next(phase))
		}
		return all
	}
	equal(t, plans(), plans())
	deployment := plans()[slices.Index(phaseNames(), "deploy")]
	replaced := map[[2]int]bool{}
	for i, w := range deployment.Writes {
		if w.Kind == register && deployment.Writes[i+1].Kind == deregister {
			replaced[[2]int{w.Node, w.Slot}] = true
		}
	}
	equal(t, len(replaced), 400*slots/10)
	equal(t, deployment.Length, 4*time.Second)
}

// healthResponse encodes what a server with this state returns for Health.ServiceNodes.
func healthResponse(state truth, s service, tamper func(*nodeService, *healthCheck)) packed {
	var entries []object
	for node := s.First; node < s.First+roles[s.Slot].size; node++ {
		instance, check := instanceRecords(node, s.Slot, state.Nodes[node].Slots[s.Slot])
		if node == s.First {
			tamper(instance, check)
		}
		checks := []*healthCheck{livenessCheck(node, state.Nodes[node].Version, state.Nodes[node].Failed), check}
		entries = append(entries, object{"Node": nodeRecord(node), "Service": instance, "Checks": checks})
	}
	return peer.Encode(object{"Index": 70000, "Nodes": entries})
}

func TestAWrongViewHasAnotherDigest(t *testing.T) {
	state, s := truth{Nodes: make([]nodeState, 50)}, serviceOf(12, 9)
	for name, tamper := range map[string]func(*nodeService, *healthCheck){
		"nothing": func(*nodeService, *healthCheck) {},
		"port":    func(i *nodeService, _ *healthCheck) { i.Port++ },
		"tags":    func(i *nodeService, _ *healthCheck) { i.Tags = i.Tags[1:] },
		"meta":    func(i *nodeService, _ *healthCheck) { i.Meta["team"] = "other" },
		"status":  func(_ *nodeService, c *healthCheck) { c.Status = "warning" },
	} {
		w := watch{view: view{}}
		w.replace(healthResponse(state, s, tamper), time.Now())
		if right := w.view.digest() == state.digest(s); right != (name == "nothing") || w.index != 70000 {
			t.Errorf("with a change to %s, the view counts as right: %v, at index %d", name, right, w.index)
		}
	}
}

func TestAWriteIsCreditedOnceAndOnlyWhenItShows(t *testing.T) {
	state, s := truth{Nodes: make([]nodeState, 50)}, serviceOf(12, 9)
	d := &delivery{write: write{Kind: setCheck, Node: 12, Slot: 9, Version: 1}, missing: 1}
	w := watch{view: view{}, awaited: []*delivery{d}}
	// Version 1 itself is never seen.
	for _, step := range []struct{ version, missing int }{{0, 1}, {2, 0}, {3, 0}} {
		state.Nodes[12].Slots[9].Version = step.version
		w.replace(healthResponse(state, s, func(*nodeService, *healthCheck) {}), time.Now())
		equal(t, d.missing, step.missing)
	}
}

func TestTablesAndChartShowWhatWentWrong(t *testing.T) {
	ours := &outcome{Name: "deploy", usage: usage{Seconds: 10, Cores: 2, CPU: 1, LoadLimited: 4}, P99: 5}
	theirs := &outcome{Name: "deploy", usage: usage{Seconds: 50, Cores: 2, CPU: 8}, P99: 60, Terms: 2, Unfinished: Progress{Deliveries: 3}}
	theirs.Errors = map[string]int{"time-out": 1200}
	c := comparison{
		Agents:    1000,
		Proconsul: &result{Program: "proconsul", Phases: []*outcome{ours}, CheckedViews: 10, WrongViews: 1},
		Consul:    &result{Program: "Consul", Phases: []*outcome{theirs}, Aborted: "no memory"},
	}
	text := tables(c)
	for _, part := range []string{
		"| deployment | CPU of the servers, s | 1.00 | ≥ 8.00 | 1/8.0 |", "| 5.00 † | ≥ 60.0 | 1/12 |", "limited by the load for 4.0 of 10.0 s",
		"**not finished**", "3 deliveries missing", "election (term +2)", "1,200 × time-out", "1 of 10 watchers", "no memory",
	} {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in\n%s", part, text)
		}
	}
	svg := chart([]comparison{c, {Agents: 50, Proconsul: c.Proconsul}})
	if err := xml.Unmarshal([]byte(svg), new(struct{})); err != nil || strings.Contains(svg, "NaN") || !strings.Contains(svg, "≥ 8.00") {
		t.Errorf("error %v in\n%s", err, svg)
	}
}
