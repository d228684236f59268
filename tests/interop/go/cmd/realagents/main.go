// Command realagents measures a datacenter in which every server and every agent is a real process of one program, with real gossip.
// It runs proconsul and Consul in turn, with the same configuration and the same writes.
//
//	go run ./cmd/realagents -proconsul PATH [-consul PATH] [-agents 100] [-quick]
//
// Three servers and the agents have data directories, encrypted gossip, mTLS and ACLs. Each agent has 10 service instances, each with an
// HTTP check every 10 s, and a local client that keeps a blocking query on the health of one service. The figures come from /proc, so it
// needs Linux.
package main

import (
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/figures"
	"proconsul.test/interop/peer"
)

// Lengths of the phases, which -quick changes.
var (
	checkInterval = 10 * time.Second
	restLength    = 20 * time.Second
	deployLength  = 10 * time.Second
)

// A row is one figure of one program.
type row struct {
	name  string
	value float64
}

func main() {
	ours, theirs := flag.String("proconsul", "", "proconsul binary"), flag.String("consul", "", "Consul binary (optional)")
	agents := flag.Int("agents", 0, "number of client agents (default 100, or 20 with -quick)")
	quick := flag.Bool("quick", false, "a smoke test with short phases")
	flag.Parse()
	if *agents == 0 {
		*agents = map[bool]int{false: 100, true: 20}[*quick]
	}
	if *ours == "" || *agents < instancesOfService {
		flag.Usage()
		os.Exit(2)
	}
	if *quick {
		checkInterval, restLength, deployLength = 2*time.Second, 2*time.Second, 2*time.Second
	}
	agentproc.StopOnSignal()
	var runs [][]row
	for _, binary := range slices.DeleteFunc([]string{*ours, *theirs}, func(binary string) bool { return binary == "" }) {
		if !agentproc.Try(binary, func() { runs = append(runs, measure(binary, *agents)) }) {
			os.Exit(1)
		}
	}
	figures.Head(fmt.Sprint("3 servers and ", *agents, " agents"), "Consul")
	for i, first := range runs[0] {
		figures.Row(first.name, figures.Each(runs, func(rows []row) float64 { return rows[i].value }))
	}
	fmt.Println()
}

func measure(binary string, agents int) (rows []row) {
	d := newDatacenter(agents)
	defer d.close()
	d.start(binary)
	log.Printf("%s: all checks pass; pids of a server and an agent: %d, %d", binary, d.servers[0].PID(), d.agents[0].PID())
	phase := func(name string, run func()) {
		begun, servers, agents := time.Now(), cpu(d.servers), cpu(d.agents)
		run()
		seconds := time.Since(begun).Seconds()
		servers, agents = (cpu(d.servers)-servers)/seconds, (cpu(d.agents)-agents)/seconds
		rows = append(rows, row{name + ": CPU of all processes, ms per second", servers + agents},
			row{name + ": of the servers", servers}, row{name + ": of one agent", agents / float64(len(d.agents))})
	}
	phase("at rest", func() { time.Sleep(restLength) })
	var delays []float64
	phase("deployment", func() { delays = slices.Sorted(slices.Values(d.deploy())) })
	all := slices.Concat(d.servers, d.agents)
	return append(rows,
		row{"deployment: write to last watcher, p50, ms", figures.Median(delays)},
		row{"deployment: write to last watcher, p99, ms", delays[int(math.Ceil(0.99*float64(len(delays))))-1]},
		row{"memory of all processes, MiB", mebibytes(all, peer.ProportionalRSS)},
		row{"its anonymous part, MiB", mebibytes(all, peer.AnonymousRSS)},
		row{"an agent: resident MiB", mebibytes(d.agents, peer.RSS) / float64(agents)},
	)
}

// cpu returns the milliseconds that the processes have used.
func cpu(processes []*agentproc.Server) (sum float64) {
	for _, p := range processes {
		sum += p.CPU().Seconds() * 1000
	}
	return sum
}

func mebibytes(processes []*agentproc.Server, memory func(pid int) int64) (sum float64) {
	for _, p := range processes {
		sum += float64(memory(p.PID())) / (1 << 20)
	}
	return sum
}
