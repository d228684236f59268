package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/figures"
)

// comparison holds the arguments of `load compare`.
type comparison struct {
	// binaries are proconsul and, optionally, the program beside it.
	binaries  []string
	otherName string
	only      []string
	rounds    int
	duration  time.Duration
	quick     bool
	certs     string
	during    string
	failed    bool
}

// compare runs `load compare`, and returns the exit code.
func compare(args []string) int {
	var c comparison
	var names []string
	for _, t := range tables {
		names = append(names, t.name+":")
		for _, g := range t.groups {
			for _, l := range g.loads {
				names = append(names, l.name)
			}
		}
	}
	set := flag.NewFlagSet("load compare", flag.ExitOnError)
	ours := set.String("proconsul", "", "proconsul binary")
	consul := set.String("consul", "", "Consul binary, to measure in turns with proconsul")
	baseline := set.String("baseline", "", "another proconsul binary, in place of Consul")
	only := set.String("only", "", "tables or loads, separated by commas. "+strings.Join(names, " "))
	set.IntVar(&c.rounds, "rounds", 3, "rounds of each load; the tables show medians")
	set.DurationVar(&c.duration, "duration", time.Second, "length of a round")
	set.BoolVar(&c.quick, "quick", false, "one short round, with a tenth of the instances, queries and subscribers")
	set.StringVar(&c.certs, "certs", "../../golden/certs", "folder with the test certificates, for mtls")
	set.StringVar(&c.during, "during", "", "shell command, such as a profiler, to run beside the first round of proconsul. $PID is the server under load, $PIDS all servers")
	set.Parse(args)

	c.binaries, c.otherName = []string{*ours}, "Consul"
	if *consul+*baseline != "" {
		c.binaries = append(c.binaries, *consul+*baseline)
	}
	if *baseline != "" {
		c.otherName = "baseline"
	}
	c.only = strings.FieldsFunc(*only, func(r rune) bool { return r == ',' })
	unknown := func(name string) bool { return !slices.Contains(names, name) && !slices.Contains(names, name+":") }
	if *ours == "" || (*consul != "" && *baseline != "") || c.rounds < 1 || c.duration <= 0 || set.NArg() > 0 || slices.ContainsFunc(c.only, unknown) {
		set.Usage()
		return 2
	}
	if c.quick {
		c.rounds, c.duration = 1, 300*time.Millisecond
	}
	c.certs = agentproc.Must(filepath.Abs(c.certs))

	agentproc.StopOnSignal()
	for _, t := range tables {
		c.table(t)
	}
	if c.failed {
		return 1
	}
	return 0
}

// table prints the rows of the selected loads, each as soon as it is measured.
func (c *comparison) table(t table) {
	unwanted := func(l load) bool {
		return len(c.only) > 0 && !slices.Contains(c.only, t.name) && !slices.Contains(c.only, l.name)
	}
	begun := false
	for _, g := range t.groups {
		wanted := slices.DeleteFunc(slices.Clone(g.loads), unwanted)
		if len(wanted) == 0 {
			continue
		}
		if !begun {
			begun = true
			figures.Head(t.subject, c.otherName)
			defer fmt.Println()
		}
		c.try("starting the servers of "+wanted[0].name, func() {
			defer agentproc.StopAll()
			clusters := make([]cluster, len(c.binaries))
			agentproc.Together(len(clusters), func(i int) { clusters[i] = g.setup.start(c.binaries[i], c.certs) })
			if g.prepare != nil {
				for i, servers := range clusters {
					g.prepare(turn{comparison: c, servers: servers, isOurs: i == 0})
				}
			}
			for _, l := range wanted {
				c.try(l.name, func() { c.measure(l, clusters) })
			}
		})
	}
}

func (c *comparison) try(name string, part func()) {
	if !agentproc.Try(name, part) {
		c.failed = true
	}
}

// measure runs the rounds of a load, with the binaries taking turns in each, and prints its rows.
func (c *comparison) measure(l load, clusters []cluster) {
	if l.rest > 0 && !c.quick {
		time.Sleep(l.rest)
	}
	results := make([][]result, len(clusters))
	for round := range c.rounds {
		for i, servers := range clusters {
			results[i] = append(results[i], l.run(turn{comparison: c, servers: servers, round: round, isOurs: i == 0}))
		}
	}
	for _, f := range l.figures {
		row := figures.Row
		if f.isOptional {
			row = figures.RowUnlessZero
		}
		row(f.label, figures.Each(results, func(rounds []result) float64 {
			if f.ofFirstRound {
				return f.value(rounds[0])
			}
			return figures.Median(figures.Each(rounds, f.value))
		}))
	}
}

// A turn is one round of one binary.
type turn struct {
	*comparison
	servers cluster
	round   int
	isOurs  bool
}

// options returns the options of a scenario, directed at the leader.
func (t turn) options(args string) options { return t.optionsAt(t.servers.leaderFirst(), args) }

// optionsAt returns the options of a scenario, directed at the first of the servers.
func (t turn) optionsAt(servers cluster, args string) options {
	o := parse(strings.Fields(args))
	o.addr, o.pid, o.management = servers[0].RPC, servers[0].PID(), servers[0].Token
	if grpcScenarios[o.scenario] != nil {
		o.addr = servers[0].GRPC
	}
	for _, other := range servers[1:] {
		o.otherPids = append(o.otherPids, other.PID())
	}
	o.duration, o.warmup = t.duration, min(t.duration/4, time.Second)
	// Memory is taken from the first round, when the process is fresh.
	if t.round > 0 || t.quick {
		o.settle = 0
	}
	if t.quick {
		o.units /= 10
	}
	return o
}

// run runs a scenario that must succeed, beside the command of -during.
func (t turn) run(o options) result {
	if t.during != "" && t.isOurs && t.round == 0 {
		pids := fmt.Sprint(o.pid)
		for _, pid := range o.otherPids {
			pids += fmt.Sprint(",", pid)
		}
		command := exec.Command("sh", "-c", t.during)
		command.Env = append(os.Environ(), fmt.Sprint("PID=", o.pid), "PIDS="+pids, "SCENARIO="+o.scenario)
		command.Stdout, command.Stderr = os.Stderr, os.Stderr
		agentproc.Must(0, command.Start())
		defer command.Wait()
	}
	return agentproc.Must(run(o))
}
