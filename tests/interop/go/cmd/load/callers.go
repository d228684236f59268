package main

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/figures"
	"proconsul.test/interop/peer"
)

// The token that has a limit during a flood, and its rate for reads and for writes.
const (
	limitedAccessor = "00000000-0000-0000-0000-00000000f100"
	limitedRate     = 100
)

// httpClients is the number of HTTP requests in flight.
const httpClients = 16

// A variant is a configuration whose cost is measured.
type variant struct {
	name  string
	setup setup
}

// callers runs `load callers`: the cost of usage, limits, traces and the audit log, and what a limit does for the other callers.
func callers(args []string) int {
	c := comparison{}
	set := flag.NewFlagSet("load callers", flag.ExitOnError)
	binary := set.String("proconsul", "", "proconsul binary, with the feature otlp")
	set.String("consul", "", "ignored: Consul has none of this")
	set.IntVar(&c.rounds, "rounds", 3, "rounds of each load; the tables show medians")
	set.DurationVar(&c.duration, "duration", time.Second, "length of a round")
	set.BoolVar(&c.quick, "quick", false, "one short round")
	withFlood := set.Bool("flood", true, "also measure the other callers during a flood")
	set.Parse(args)
	if *binary == "" || c.rounds < 1 || c.duration <= 0 {
		set.Usage()
		return 2
	}
	if c.quick {
		c.rounds, c.duration = 1, 300*time.Millisecond
	}
	agentproc.StopOnSignal()
	c.try("costs", func() { c.costs(*binary) })
	if *withFlood {
		c.try("flood", func() { c.flood(*binary) })
	}
	if c.failed {
		return 1
	}
	return 0
}

// costs prints the CPU of each load with all parts off, and the median of each variant's ratio to that in the same round.
func (c *comparison) costs(binary string) {
	defer agentproc.StopAll()
	exported := make(chan struct{})
	var once sync.Once
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		_, _ = io.Copy(io.Discard, request.Body)
		once.Do(func() { close(exported) })
	}))
	defer collector.Close()
	logs := agentproc.Must(os.MkdirTemp("", "audit"))
	defer os.RemoveAll(logs)

	// With the default delay of 5 s, the export of a round's spans would fall outside the round.
	sampled := []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL, "OTEL_BSP_SCHEDULE_DELAY=200",
		"OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0.01",
	}
	const off = "acl { enable_token_usage = false }\n"
	const limits = `limits { token_limits { mode = "enforcing", read_rate = 100000000, write_rate = 100000000 } }` + "\n"
	audit := func(server int) string {
		path := filepath.Join(agentproc.Must(os.MkdirTemp(logs, fmt.Sprint(server))), "audit.json")
		return off + fmt.Sprintf(`audit { enabled = true, rpc_enabled = true, sink "a" { path = %q, rotate_bytes = 50000000, rotate_max_files = -1 } }`, path)
	}
	fixed := func(text string) func(int) string { return func(int) string { return text } }
	variants := []variant{
		{"all off, CPU µs", setup{more: fixed(off)}},
		{"usage, limits, 1 % sampling", setup{more: fixed(limits), env: sampled}},
		{"the same without `traces_per_second`", setup{more: fixed(limits + "telemetry { traces_per_second = 100000000 }"), env: sampled}},
		{"audit log alone", setup{more: audit}},
	}
	fmt.Print("| load |")
	for _, v := range variants {
		fmt.Print(" ", v.name, " |")
	}
	fmt.Print("\n|---|", strings.Repeat("---:|", len(variants)), "\n")
	for _, g := range []group{
		{setup: oneServer, loads: []load{
			{name: "key read 4x16", run: scenario("-scenario kv-get" + asAgents)},
			{name: "key read 1x64, pipelined", run: scenario("-scenario kv-get -inflight 64")},
			{name: "HTTP key read", run: httpReads},
		}},
		{setup: threeServers, loads: []load{
			{name: "durable key write 1x1", run: scenario("-scenario kv-put -changing -client hashicorp")},
			{name: "durable key write 4x16", run: scenario("-scenario kv-put -changing" + asAgents)},
		}},
	} {
		clusters := make([]cluster, len(variants))
		agentproc.Together(len(variants), func(i int) {
			s := variants[i].setup
			s.servers, s.acls = g.setup.servers, true
			clusters[i] = s.start(binary, "")
		})
		for _, l := range g.loads {
			c.costRow(l, clusters)
		}
		agentproc.StopAll()
	}
	fmt.Println()
	select {
	case <-exported:
	default:
		panic("no span has reached the collector: build with --features otlp")
	}
}

func (c *comparison) costRow(l load, clusters []cluster) {
	columns := make([][]float64, len(clusters))
	for round := range c.rounds {
		for i, servers := range clusters {
			cpu := l.run(turn{comparison: c, servers: servers, round: round}).CPUus
			if i > 0 {
				cpu /= columns[0][round]
			}
			columns[i] = append(columns[i], cpu)
		}
	}
	fmt.Print("| ", l.name, " | ", figures.Number(figures.Median(columns[0])), " |")
	for _, ratios := range columns[1:] {
		fmt.Printf(" %.2f |", figures.Median(ratios))
	}
	fmt.Println()
}

// httpReads reads one key over HTTP, with a token that is not the management token.
func httpReads(t turn) (r result) {
	o := t.options("-scenario kv-get")
	o.token = agentproc.Must(workerToken(o))
	agentproc.Must(0, prepare(o))
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: httpClients}}
	defer client.CloseIdleConnections()
	read := func() error {
		request := agentproc.Must(http.NewRequest(http.MethodGet, "http://"+t.servers[0].HTTP+"/v1/kv/"+smallKey, nil))
		request.Header.Set("X-Consul-Token", o.token)
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if _, err = io.Copy(io.Discard, response.Body); err == nil && response.StatusCode != http.StatusOK {
			err = fmt.Errorf("a read got %s", response.Status)
		}
		return err
	}
	var p phase
	var mu sync.Mutex
	st := &stats{}
	ended := make(chan error, httpClients)
	for range httpClients {
		go func() { ended <- repeat(&mu, st, &p, read) }()
	}
	measure(o, &r, &p, []*stats{st})
	for range httpClients {
		agentproc.Must(0, <-ended)
	}
	return r
}

// flood prints the p99 of one token's reads and writes: at rest, and while another token floods, without and with a limit.
func (c *comparison) flood(binary string) {
	defer agentproc.StopAll()
	limits := fmt.Sprintf(`limits { token_limits { token %q { mode = "enforcing", read_rate = %d, write_rate = %[2]d } } }`, limitedAccessor, limitedRate)
	t := turn{comparison: c, servers: setup{servers: 1, acls: true, more: func(int) string { return limits }}.start(binary, "")}
	o := t.options("-scenario kv-get")
	o.token = agentproc.Must(workerToken(o))
	agentproc.Must(0, prepare(o))
	w := agentproc.Must(writer(o))
	defer w.Close()
	m := manager{Caller: w, token: o.management}
	policies := []object{{"ID": m.policy("", commonRules("write"))}}
	unlimited := m.set("ACL.TokenSet", "ACLToken", object{"Policies": policies}).SecretID
	var limited record
	agentproc.Must(0, m.err)
	request := object{"Datacenter": peer.Datacenter, "Token": m.token, "Create": true, "ACLToken": object{"AccessorID": limitedAccessor, "Policies": policies}}
	agentproc.Must(0, w.Call("ACL.TokenSet", request, &limited))

	fmt.Print("| flood, 4x16 | p99 of another token's reads at rest, µs | with the flood | with its limit | limited ÷ at rest |\n|---|---:|---:|---:|---:|\n")
	for _, f := range [][2]string{{"key reads", "kv-get"}, {"health of 100 instances", "health"}, {"durable key writes", "kv-put"}} {
		columns := make([][]float64, 4)
		for round := range c.rounds {
			for i, token := range []string{"", unlimited, limited.SecretID} {
				columns[i] = append(columns[i], p99Beside(o, f[1], token))
			}
			columns[3] = append(columns[3], columns[2][round]/columns[0][round])
		}
		medians := figures.Each(columns, figures.Median)
		fmt.Printf("| %s | %s | %s | %s | %.2f |\n", f[0], figures.Number(medians[0]), figures.Number(medians[1]), figures.Number(medians[2]), medians[3])
	}
	fmt.Println()
}

// p99Beside times paced reads while another process floods with a token, or at rest if that is empty.
func p99Beside(o options, scenario, token string) float64 {
	// The flood's first second prepares its data and uses up the burst of its limit.
	o.warmup = time.Second
	if token != "" {
		line := fmt.Sprintf("-addr %s -scenario %s -token %s -refusals -changing -warmup 0s -duration %v", o.addr, scenario, token, o.warmup+o.duration)
		// A real flood comes from another machine. At the lowest priority, decoding its replies takes no core from the server or the timed reads.
		flooder := exec.Command("chrt", append([]string{"--idle", "0", agentproc.Must(os.Executable())}, strings.Fields(line+asAgents)...)...)
		var output strings.Builder
		flooder.Stdout = &output
		agentproc.Must(0, flooder.Start())
		defer func() {
			if flooder.Wait() != nil {
				panic("the flood has failed: " + output.String())
			}
		}()
	}
	var p phase
	var r result
	reads := &stats{}
	read := peer.Get(smallKey, 0, 0)
	read.Token = o.token
	ended := make(chan error, 1)
	go func() {
		ended <- paced(o, readRate, &p, reads, func(int) []byte { return peer.Request(1, "KVS.Get", read) })
	}()
	measure(o, &r, &p, []*stats{reads})
	agentproc.Must(0, <-ended)
	quantiles(&r, []*stats{reads})
	return r.P99us
}

// unlessRefused drops the error of a rate limit, if the options expect those.
func (o options) unlessRefused(err error) error {
	if err != nil && o.refusals && strings.Contains(err.Error(), "rate limit exceeded") {
		return nil
	}
	return err
}
