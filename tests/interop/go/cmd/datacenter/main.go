// Command datacenter measures what three servers cost under the load of a whole datacenter, and how soon all agents know of a
// change. It runs proconsul and Consul in turn, with the same configuration and the same writes.
//
//	go run ./cmd/datacenter -proconsul PATH [-consul PATH] [-agents 1000,10000] [-quick] [-phases a,b] [-limit 8m]
//		[-chart FILE.svg] [-json FILE]
//	go run ./cmd/datacenter -proconsul PATH -count FOLDER [-agents 50]
//
// Tables go to standard output. Progress, with the servers' process IDs and the start of each phase, goes to standard error. All
// processes run on loopback. The figures come from /proc and from `ss`, so it needs Linux.
//
// # Servers
//
// Three servers have data directories, mTLS, ACLs that deny by default, and raft_multiplier = 1. One limit is raised:
// rpc_handshake_timeout, because both ends of all handshakes share the machine. Transactions fill the catalog before the agents
// connect.
//
// # Agents
//
// Each simulated agent has its own source address, its own token (a node identity and two policies), and 10 service instances with
// an HTTP check each. A service has 10 to 200 instances. An agent does what a Consul 1.21 client agent does, at the same intervals:
//
//   - It calls over HashiCorp's yamux, with Consul's rules for retries, changing servers, rebalancing, keepalives and idle sessions.
//   - It resolves its token and policies whenever their TTL of 30 s expires, runs anti-entropy, and sends coordinates.
//   - It keeps three blocking queries on keys: two stale, and one that followers forward to the leader. One agent in 20 also has a
//     blocking query on the health of a service, as a load balancer without streaming does.
//   - It subscribes to the health of three services on a gRPC connection to the server port, with the flow control and pings of
//     grpc-go, and resumes with its last index. One of the three is among six services that the whole datacenter depends on.
//
// Timers start at a random point of their period, as in a datacenter that has run for a long time. Five checks change their status
// each second, so that every phase has writes to time. plan.go describes the phases. After the last phase, every watcher's view is
// compared with what was written.
//
// # What is not simulated
//
//   - Gossip. The servers' LAN pool has three members. The leader would deregister a node that has a serfHealth check and is no
//     member, so each node has a check of another name, which the benchmark sets where the leader would set serfHealth. Agents
//     learn of a dead server only by failed calls.
//   - A network. Loopback has no delay or loss, and a process or zone that fails closes its connections instead of going silent.
//   - The service mesh, DNS and sessions.
//   - The gRPC connection that an agent opens when it rebalances. Subscriptions stay where they are, as they do in Consul.
//
// Unlike Consul's agent, which waits for its next sync, a simulated agent repeats a failed write after a second, and it only counts
// the differences that anti-entropy finds, so that no repair hides a lost write. It does not verify the servers' certificate chain.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// agentsMin gives every zone and every shared service some nodes.
const agentsMin = 50

// comparison has the runs of one size. Consul is nil without -consul.
type comparison struct {
	Agents    int
	Pace      pace
	Proconsul *result
	Consul    *result `json:",omitempty"`
}

func main() {
	ours, theirs := flag.String("proconsul", "", "proconsul binary"), flag.String("consul", "", "Consul binary (optional)")
	sizes := flag.String("agents", "", "numbers of agents, separated by commas (default 1000,10000, 200 with -quick, 50 with -count)")
	quick := flag.Bool("quick", false, "a smoke test with short phases")
	only := flag.String("phases", strings.Join(phaseNames(), ","), "the phases to run; their order is fixed")
	chartFile, jsonFile := flag.String("chart", "", "write a chart to this SVG file"), flag.String("json", "", "write all figures to this file")
	limit := flag.Duration("limit", 0, "skip phases, except rest, deploy and leader, to keep each size to about this time for both programs")
	profiles := flag.String("count", "", "count under callgrind instead of timing, and keep the profiles in this folder")
	isWorker := flag.Bool("worker", false, "internal: simulate agents for the parent process")
	flag.Parse()
	log.SetFlags(log.Ltime | log.Lmicroseconds)
	if *isWorker {
		serveWorker()
		return
	}
	if *ours == "" {
		log.Fatal("give -proconsul")
	}
	selected := strings.Split(*only, ",")
	for _, name := range selected {
		if !slices.Contains(phaseNames(), name) {
			log.Fatalf("-phases: %q is not one of %v", name, phaseNames())
		}
	}
	if *profiles != "" && *sizes == "" {
		*sizes = strconv.Itoa(agentsMin)
	}
	counts, err := parseSizes(*sizes, *quick)
	if err != nil {
		log.Fatal(err)
	}
	go stopOnSignal()
	if *profiles != "" {
		if *theirs != "" || len(counts) > 1 {
			log.Fatal("-count takes one number of agents, and no -consul")
		}
		if err := count(*ours, counts[0], *profiles); err != nil {
			log.Fatal(err)
		}
		return
	}

	var all []comparison
	failed := false
	for _, agents := range counts {
		c := comparison{Agents: agents, Pace: paceFor(agents, *quick)}
		wanted := selection{phases: selected}
		if *limit > 0 {
			wanted.deadline = time.Now().Add(*limit)
		}
		c.Proconsul = measure("proconsul", *ours, agents, c.Pace, wanted)
		if *theirs != "" {
			c.Consul = measure("Consul", *theirs, agents, c.Pace, wanted)
		}
		fmt.Print(tables(c))
		failed = failed || c.Proconsul.Aborted != "" || c.Proconsul.WrongViews > 0
		// The files are written after each size, so that an interrupted run keeps what it has.
		all = append(all, c)
		encoded, err := json.MarshalIndent(all, "", " ")
		if err != nil {
			log.Fatal(err)
		}
		save(*jsonFile, encoded)
		save(*chartFile, []byte(chart(all)))
	}
	if failed {
		log.Fatal("proconsul's run was aborted, or ended with wrong views")
	}
}

func parseSizes(list string, quick bool) (sizes []int, err error) {
	if list == "" && quick {
		return []int{200}, nil
	}
	if list == "" {
		return []int{1000, 10000}, nil
	}
	for _, text := range strings.Split(list, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < agentsMin {
			return nil, fmt.Errorf("-agents: %q is not a number of at least %d", text, agentsMin)
		}
		sizes = append(sizes, size)
	}
	return sizes, nil
}

func save(file string, content []byte) {
	if file == "" {
		return
	}
	if err := os.WriteFile(file, content, 0o644); err != nil {
		log.Fatal(err)
	}
}

// cleanups stop the processes and remove the files of the current run.
var cleanups struct {
	sync.Mutex
	steps []func()
}

func onCleanup(step func()) {
	cleanups.Lock()
	defer cleanups.Unlock()
	cleanups.steps = append(cleanups.steps, step)
}

func cleanUp() {
	cleanups.Lock()
	defer cleanups.Unlock()
	for _, step := range slices.Backward(cleanups.steps) {
		step()
	}
	cleanups.steps = nil
}

func stopOnSignal() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	<-signals
	// The lock stays held, so that the main goroutine cannot go on to the next run.
	cleanups.Lock()
	for _, step := range slices.Backward(cleanups.steps) {
		step()
	}
	os.Exit(1)
}
