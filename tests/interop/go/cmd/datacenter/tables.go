package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"proconsul.test/interop/counts"
	"proconsul.test/interop/figures"
)

const mebibyte = 1 << 20

// cell is one figure of one program. Its value is NaN if it was not measured.
type cell struct {
	value float64
	// atLeast is set if the phase did not finish, and limited if the load or the machine limited a time.
	atLeast, limited bool
}

var unmeasured = cell{value: math.NaN()}

func (c cell) String() string {
	if math.IsNaN(c.value) {
		return "–"
	}
	text := figures.Number(c.value)
	if c.atLeast {
		text = "≥ " + text
	}
	if c.limited {
		text += " †"
	}
	return text
}

// grouped writes a count with commas between thousands.
func grouped(n int) string {
	if n < 100 {
		return strconv.Itoa(n)
	}
	return figures.Number(float64(n))
}

func ratio(ours, theirs cell) string {
	if math.IsNaN(ours.value) || math.IsNaN(theirs.value) {
		return "–"
	}
	return figures.Ratio(ours.value, theirs.value)
}

// figure is a row that phases have.
type figure struct {
	name  string
	value func(*outcome) float64
	// isTime is set where the load or a saturated machine can limit the figure. ofLoad is set where a ratio says nothing.
	isTime, ofLoad bool
	// only lists the phases that have the figure, unless all do.
	only []string
}

var (
	cpuFigure    = figure{name: "CPU of the servers, s", value: func(o *outcome) float64 { return o.CPU }}
	memoryFigure = figure{name: "resident memory, MiB", value: func(o *outcome) float64 { return float64(o.Resident) / mebibyte }}
	p99Figure    = figure{name: "write to last watcher, p99, ms", value: func(o *outcome) float64 { return o.P99 }, isTime: true}
	servedFigure = figure{
		name: "until every agent is served, s", value: func(o *outcome) float64 { return o.AllServed },
		isTime: true, only: []string{"return", "leader"},
	}
)

var phaseFigures = []figure{
	cpuFigure,
	memoryFigure,
	{name: "anonymous memory, MiB", value: func(o *outcome) float64 { return float64(o.Anonymous) / mebibyte }},
	{name: "sent, MiB", value: func(o *outcome) float64 { return o.sent() / mebibyte }},
	{name: "write to last watcher, p50, ms", value: func(o *outcome) float64 { return o.P50 }, isTime: true},
	p99Figure,
	{name: "until a write succeeds, s", value: func(o *outcome) float64 { return o.FirstWrite }, isTime: true, only: []string{"leader"}},
	{name: "until half of the agents are served, s", value: func(o *outcome) float64 { return o.HalfServed }, isTime: true, only: servedFigure.only},
	servedFigure,
	{name: "saving the snapshot, s", value: func(o *outcome) float64 { return o.SnapshotSeconds }, isTime: true, only: []string{"snapshot"}},
	{name: "length of the phase, s", value: func(o *outcome) float64 { return o.Seconds }, ofLoad: true},
	{name: "the load's share of the machine, %", value: func(o *outcome) float64 { return 100 * o.LoadCPU / o.Seconds / float64(o.Cores) }, ofLoad: true},
	{name: "lateness of the load, p99, ms", value: func(o *outcome) float64 { return o.LagP99 }, ofLoad: true},
}

func (f figure) of(o *outcome) cell {
	if o == nil || f.isTime && f.value(o) == 0 {
		return unmeasured
	}
	return cell{f.value(o), !o.finished() && !f.ofLoad, f.isTime && len(o.limits()) > 0}
}

// derived is a figure that is computed from the set-up, or from the named phases. A function gets the phases in that order.
type derived struct {
	name   string
	phases []string
	value  func(r *result, phases []*outcome) float64
}

func (d derived) of(r *result) cell {
	if r == nil || r.Connected.Resident == 0 {
		return unmeasured
	}
	var needed []*outcome
	for _, name := range d.phases {
		if needed = append(needed, r.phase(name)); r.phase(name) == nil || !r.phase(name).finished() {
			return unmeasured
		}
	}
	if value := d.value(r, needed); !math.IsInf(value, 0) {
		return cell{value: value}
	}
	return unmeasured
}

// beyondRest returns the servers' CPU seconds in a phase, less what they would have used at rest.
func beyondRest(rest, o *outcome) float64 { return o.CPU - rest.CPU/rest.Seconds*o.Seconds }

// atRest is a rate of the phase at rest, for the whole datacenter or for each agent.
func atRest(name string, eachAgent bool, amount func(*outcome) float64) derived {
	return derived{name, []string{"rest"}, func(r *result, p []*outcome) float64 {
		if eachAgent {
			return amount(p[0]) / p[0].Seconds / float64(r.Agents)
		}
		return amount(p[0]) / p[0].Seconds
	}}
}

func ofSetUp(name string, value func(*result) float64) derived {
	return derived{name, nil, func(r *result, _ []*outcome) float64 { return value(r) }}
}

// unitCosts are what a capacity plan is computed from.
var unitCosts = []derived{
	ofSetUp("a server without data: resident MiB", func(r *result) float64 { return float64(r.Empty.Resident) / mebibyte }),
	ofSetUp("a server with the catalog and tokens, before agents connect: resident MiB", func(r *result) float64 { return float64(r.Seeded.Resident) / mebibyte }),
	ofSetUp("the same: anonymous MiB", func(r *result) float64 { return float64(r.Seeded.Anonymous) / mebibyte }),
	ofSetUp("an agent's records, on each server: anonymous KiB", func(r *result) float64 {
		return float64(r.Seeded.Anonymous-r.Empty.Anonymous) / 1024 / float64(r.Agents)
	}),
	ofSetUp("an agent's connections and watches, all servers together: anonymous KiB", func(r *result) float64 {
		return serverCount * float64(r.Connected.Anonymous-r.Seeded.Anonymous) / 1024 / float64(r.Agents)
	}),
	ofSetUp("an agent's connections, before it rebalances", func(r *result) float64 {
		return serverCount * (r.Connected.Descriptors - r.Seeded.Descriptors) / float64(r.Agents)
	}),
	ofSetUp("an agent's first connection, with snapshots: CPU ms", func(r *result) float64 { return 1000 * r.Connecting.CPU / float64(r.Agents) }),
	atRest("an agent at rest: CPU µs a second", true, func(o *outcome) float64 { return 1e6 * o.CPU }),
	atRest("the same, on the leader alone", true, func(o *outcome) float64 { return 1e6 * o.ServerCPU[o.Leader] }),
	atRest("an agent at rest: bytes sent a second", true, (*outcome).sent),
	atRest("an agent at rest: calls a minute", true, func(o *outcome) float64 { return 60 * float64(o.Calls) }),
	atRest("the datacenter at rest: Raft entries a second", false, func(o *outcome) float64 { return float64(o.RaftEntries) }),
	{"deployment: writes a second", []string{"deploy"}, func(_ *result, p []*outcome) float64 { return float64(p[0].Writes) / p[0].Seconds }},
	{"deployment: deliveries of a write", []string{"deploy"}, func(_ *result, p []*outcome) float64 {
		return float64(p[0].Events+p[0].Responses) / float64(p[0].Writes)
	}},
	{"a write of the deployment, with its deliveries: CPU µs", []string{"rest", "deploy"}, func(_ *result, p []*outcome) float64 {
		return 1e6 * beyondRest(p[0], p[1]) / float64(p[1].Writes)
	}},
	{"the same, on the leader alone", []string{"rest", "deploy"}, func(_ *result, p []*outcome) float64 {
		idle := p[0].ServerCPU[p[0].Leader] / p[0].Seconds * p[1].Seconds
		return 1e6 * (p[1].ServerCPU[p[1].Leader] - idle) / float64(p[1].Writes)
	}},
	{"a zone fails: writes a second", []string{"zone"}, func(_ *result, p []*outcome) float64 { return float64(p[0].Writes) / p[0].Seconds }},
	{"a zone fails: deliveries of a write", []string{"zone"}, func(_ *result, p []*outcome) float64 {
		return float64(p[0].Events+p[0].Responses) / float64(p[0].Writes)
	}},
	{"a delivered event of the change that all watch: CPU µs", []string{"rest", "broadcast"}, func(_ *result, p []*outcome) float64 {
		return 1e6 * beyondRest(p[0], p[1]) / float64(p[1].Events)
	}},
	{"the same: bytes", []string{"rest", "broadcast"}, func(_ *result, p []*outcome) float64 {
		return (p[1].sent() - p[0].sent()/p[0].Seconds*p[1].Seconds) / float64(p[1].Events)
	}},
}

// countedWrites returns the counts of a deployment's write, less those at rest.
func countedWrites() (rows []derived) {
	for _, kind := range counts.Kinds {
		rows = append(rows, derived{"a write of the deployment: " + kind.Name, []string{"rest", "deploy"}, func(_ *result, p []*outcome) float64 {
			if kind.Of(p[1].Counted) == 0 {
				return math.NaN()
			}
			return (kind.Of(p[1].Counted) - kind.Of(p[0].Counted)/p[0].Seconds*p[1].Seconds) / float64(p[1].Writes)
		}})
	}
	return rows
}

// tables returns the markdown for one size.
func tables(c comparison) string {
	var out strings.Builder
	fmt.Fprintf(&out, "### %s agents, %s instances\n\n", grouped(c.Agents), grouped(c.Agents*slots))
	fmt.Fprintf(&out, "The deployment replaces %d instances a second, with two writes each. CPU and bytes are the sum of the servers, and memory is\n"+
		"the peak of the largest. † marks a time that the load or a busy machine limited, and ≥ a phase that did not finish.\n\n", c.Pace.Replacements)
	out.WriteString("| phase | figure | proconsul | Consul | ratio |\n|---|---|--:|--:|--:|\n")
	for _, p := range phases {
		title := p.title
		for _, f := range phaseFigures {
			if c.Proconsul.phase(p.name) == nil && c.Consul.phase(p.name) == nil || f.only != nil && !slices.Contains(f.only, p.name) {
				continue
			}
			ours, theirs := f.of(c.Proconsul.phase(p.name)), f.of(c.Consul.phase(p.name))
			part := ratio(ours, theirs)
			if f.ofLoad {
				part = ""
			}
			fmt.Fprintf(&out, "| %s | %s | %v | %v | %s |\n", title, f.name, ours, theirs, part)
			title = ""
		}
	}
	out.WriteString("\n| cost | proconsul | Consul | ratio |\n|---|--:|--:|--:|\n")
	for _, d := range slices.Concat(unitCosts, countedWrites()) {
		if ours, theirs := d.of(c.Proconsul), d.of(c.Consul); !math.IsNaN(ours.value) || !math.IsNaN(theirs.value) {
			fmt.Fprintf(&out, "| %s | %v | %v | %s |\n", d.name, ours, theirs, ratio(ours, theirs))
		}
	}
	out.WriteString("\n")
	for _, r := range []*result{c.Proconsul, c.Consul} {
		if r != nil {
			out.WriteString(notes(r))
		}
	}
	return out.String() + "\n"
}

// notes lists the verdict on the views, and every problem and limit of a run.
func notes(r *result) string {
	verdict := fmt.Sprintf("all %s watchers ended with the right view", grouped(r.CheckedViews))
	if r.Aborted != "" {
		verdict = "**aborted**, and no view was checked: " + r.Aborted
	} else if r.WrongViews > 0 {
		verdict = fmt.Sprintf("**%s of %s watchers ended with a wrong view**", grouped(r.WrongViews), grouped(r.CheckedViews))
	}
	text := fmt.Sprintf("- %s, %.0f s in all: %s.\n", r.Program, r.Seconds, verdict)
	line := func(title string, items []string) {
		if len(items) > 0 {
			text += fmt.Sprintf("  - %s: %s.\n", title, strings.Join(items, "; "))
		}
	}
	for _, p := range phases {
		if o := r.phase(p.name); o != nil {
			line(p.title, append(o.problems(), o.limits()...))
		}
	}
	line("**skipped** for lack of time", r.Skipped)
	line("outside the phases", r.Between.failures())
	return text
}
