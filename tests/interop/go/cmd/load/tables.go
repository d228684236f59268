package main

import (
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"proconsul.test/interop/counts"
	"proconsul.test/interop/peer"
)

// A table of `load compare`.
type table struct {
	name, subject string
	groups        []group
}

// A group is the loads that share their servers.
type group struct {
	setup   setup
	prepare func(turn)
	loads   []load
}

// A load gives one or more rows of a table.
type load struct {
	name    string
	run     func(turn) result
	figures []figure
	// rest is the time that the servers are left alone before the first round.
	rest time.Duration
}

// A figure is one row: the median of all rounds, unless it needs a fresh process.
type figure struct {
	label        string
	value        func(result) float64
	ofFirstRound bool
	// isOptional is set for a figure that is 0 where it cannot be measured.
	isOptional bool
}

var (
	oneServer    = setup{servers: 1}
	threeServers = setup{servers: 3}
)

// asAgents is how Consul's agents call a server: HashiCorp's yamux and codec, here with 16 calls in flight on each of 4 sessions.
const asAgents = " -client hashicorp -conns 4 -inflight 16"

// memoryRest is longer than the interval at which proconsul returns freed memory to the operating system.
const memoryRest = 12 * time.Second

var tables = []table{
	{"calls", "one server", []group{
		{setup: oneServer, loads: []load{
			newLoad("read-lone", scenario("-scenario kv-get"), cpu("key read 1x1")),
			newLoad("read-agents", scenario("-scenario kv-get"+asAgents), cpu("key read 4x16, HashiCorp's client")),
			newLoad("read-pipelined", scenario("-scenario kv-get -inflight 64"), cpu("key read 1x64, pipelined")),
			newLoad("health", scenario("-scenario health -inflight 4 -anew"), cpu("health of 100 instances 1x4, uncached")),
			newLoad("grpc", scenario("-scenario grpc-features -inflight 64"), cpu("gRPC unary 1x64")),
			newLoad("accept", scenario("-scenario accept -conns 8"), cpu("accept, ping, close"), p99("accept, ping, close")),
		}},
		{setup: setup{servers: 1, mtls: true}, loads: []load{newLoad("mtls", acceptMutualTLS, cpu("accept, mTLS handshake, ping, close"))}},
		{setup: oneServer, loads: []load{newLoad("parked", scenario("-scenario parked -conns 10 -n 10000"),
			memoryEach("10,000 identical blocking queries"),
			figure{label: "10,000 identical blocking queries: time to wake all, ms", value: func(r result) float64 { return r.WakeMs }},
		)}},
		{setup: oneServer, loads: []load{newLoad("subscribers", scenario("-scenario subscribers -own -n 1000"), append([]figure{
			memoryEach("1,000 subscribers, a connection each"),
			{label: "1,000 subscribers: CPU per event and subscriber, µs", value: func(r result) float64 { return r.EventCPU }},
			{label: "1,000 subscribers: time until all have an event, ms", value: func(r result) float64 { return r.LastMs }},
		}, counted("an event for a subscriber")...)...)}},
	}},
	{"catalog", "1,000 nodes, 10,000 instances, 20,000 checks, 5,000 tokens", []group{
		{setup: setup{servers: 1, acls: true}, prepare: func(t turn) { t.run(t.options("-scenario catalog-fill")) }, loads: []load{
			{name: "memory", run: residentMemory, rest: memoryRest, figures: []figure{
				{label: "resident memory, MiB", value: func(r result) float64 { return r.ResidentMB }},
				{label: "its anonymous part, MiB", value: func(r result) float64 { return r.AnonymousMB }},
			}},
			newLoad("list", scenario("-scenario list-services"), cpu("list of all services, unchanged")),
			newLoad("topology", scenario("-scenario topology"), cpu("topology of one service, unchanged")),
			newLoad("register", scenario("-scenario catalog-write"), cpu("durable change of one instance")),
			newLoad("list-changing", scenario("-scenario list-services -changing"), cpu("that change and then the list")),
			newLoad("topology-changing", scenario("-scenario topology -changing"), cpu("that change and then the topology")),
		}},
	}},
	{"raft", "three servers", []group{
		{setup: threeServers, loads: []load{
			newLoad("forwarded", forwardedReads, cpu("key read 4x16 through a follower")),
			newLoad("write-lone", scenario("-scenario kv-put -changing -client hashicorp"), rate("durable key write 1x1"), cpu("durable key write 1x1")),
			newLoad("write-agents", scenario("-scenario kv-put -changing"+asAgents),
				rate("durable key write 4x16"), cpu("durable key write 4x16"), p99("durable key write 4x16")),
		}},
		// With an empty log, a killed server is back soon.
		{setup: threeServers, loads: []load{
			newLoad("leader-killed", failover(syscall.SIGKILL), outage("leader killed")),
			newLoad("leader-frozen", failover(syscall.SIGSTOP), outage("leader frozen")),
		}},
	}},
}

func newLoad(name string, run func(turn) result, figures ...figure) load {
	return load{name: name, run: run, figures: figures}
}

func cpu(load string) figure {
	return figure{label: load + ": CPU, µs", value: func(r result) float64 { return r.CPUus }}
}

func rate(load string) figure {
	return figure{label: load + ": per second", value: func(r result) float64 { return r.OpsPerS }}
}

func p99(load string) figure {
	return figure{label: load + ": p99, ms", value: func(r result) float64 { return r.P99us / 1000 }}
}

func memoryEach(load string) figure {
	return figure{label: load + ": memory each, bytes", value: func(r result) float64 { return r.RSSUnit }, ofFirstRound: true}
}

func counted(operation string) (figures []figure) {
	for _, kind := range counts.Kinds {
		figures = append(figures, figure{label: operation + ": " + kind.Name, value: func(r result) float64 { return kind.Of(r.Counts) }, isOptional: true})
	}
	return figures
}

func outage(load string) figure {
	return figure{label: load + ": time until the next write, ms", value: func(r result) float64 { return r.FirstMs }}
}

// scenario runs a scenario, given by its arguments, on the leader.
func scenario(args string) func(turn) result {
	return func(t turn) result { return t.run(t.options(args)) }
}

func acceptMutualTLS(t turn) result {
	o := t.options("-scenario accept -conns 8 -tls byte")
	o.tls.cert, o.tls.key = filepath.Join(t.certs, "client.pem"), filepath.Join(t.certs, "client-key.pem")
	return t.run(o)
}

func forwardedReads(t turn) result {
	servers := t.servers.leaderFirst()
	slices.Reverse(servers)
	return t.run(t.optionsAt(servers, "-scenario kv-get"+asAgents))
}

func residentMemory(t turn) result {
	const mebibyte = 1 << 20
	pid := t.servers[0].PID()
	return result{ResidentMB: float64(peer.RSS(pid)) / mebibyte, AnonymousMB: float64(peer.AnonymousRSS(pid)) / mebibyte}
}

func failover(signal syscall.Signal) func(turn) result {
	return func(t turn) result { return result{FirstMs: milliseconds(t.servers.failover(signal))} }
}
