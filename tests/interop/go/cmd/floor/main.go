// Command floor measures the least that an operation can cost: it sends the loads of the other benchmarks to the program in
// tests/floor, which makes the operation's system calls and does nothing else.
//
//	go run ./cmd/floor -floor PATH [-rounds N] [-quick]
//
// The sizes and rates in loads.go are about those of the other benchmarks. All processes run on loopback, and it needs Linux.
package main

import (
	"flag"
	"fmt"
	"os"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/counts"
	"proconsul.test/interop/figures"
)

var roundLength = time.Second

// A load sets its clients up, and returns the processes that count and a function that runs a round and returns its operations.
type load struct {
	name  string
	setUp func(*site) (measured []*process, round func() int)
	isTLS bool
}

func main() {
	binary := flag.String("floor", "", "binary of tests/floor")
	rounds := flag.Int("rounds", 3, "rounds of each load; the table shows medians")
	quick := flag.Bool("quick", false, "one short round")
	flag.Parse()
	if *binary == "" || *rounds < 1 {
		flag.Usage()
		os.Exit(2)
	}
	if *quick {
		*rounds, roundLength = 1, 300*time.Millisecond
	}
	fmt.Print("| floor | CPU, µs | system calls | context switches |\n|---|--:|--:|--:|\n")
	exitCode := 0
	for _, l := range loads {
		if !agentproc.Try(l.name, func() { l.measure(*binary, *rounds) }) {
			exitCode = 1
		}
	}
	fmt.Println()
	os.Exit(exitCode)
}

func (l load) measure(binary string, rounds int) {
	s := newSite(binary, l.isTLS)
	defer s.close()
	measured, round := l.setUp(s)
	var pids []int
	for _, p := range measured {
		pids = append(pids, p.Process.Pid)
	}
	var costs []counts.Cost
	for range rounds {
		costs = append(costs, counts.Measure(round, pids...))
	}
	median := func(figure func(counts.Cost) float64) string {
		return figures.Number(figures.Median(figures.Each(costs, figure)))
	}
	fmt.Printf("| %s | %s | %s | %s |\n", l.name, median(func(c counts.Cost) float64 { return c.CPUMicroseconds }),
		median(func(c counts.Cost) float64 { return c.SystemCalls }), median(func(c counts.Cost) float64 { return c.Switches }))
}
