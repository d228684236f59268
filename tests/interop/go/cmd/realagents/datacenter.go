package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/peer"
)

const (
	serverCount      = 3
	instancesOfAgent = 10
	// instancesOfService is also the number of agents that watch a service.
	instancesOfService = 10
	// token and the key of the gossip protect nothing: all listens on loopback, and is gone after the run.
	token = "7f1c2d3e-0000-4000-8000-00000000dc02"
)

// All processes share one address, so the limit for the connections of one address is off.
const commonConfig = `
encrypt = "cHJvY29uc3VsIGJlbmNobWFyayBnb3NzaXAga2V5ISE="
retry_interval = "200ms"
limits { rpc_max_conns_per_client = 0 }
acl { enabled = true, default_policy = "deny", tokens { agent = %[1]q, default = %[1]q } }
tls { internal_rpc {
  ca_file = %[2]q, cert_file = %[3]q, key_file = %[4]q, verify_incoming = true, verify_outgoing = true, verify_server_hostname = true
} }
`

type datacenter struct {
	servers, agents []*agentproc.Server
	certs           peer.Certs
	target          *httptest.Server
	ctx             context.Context
	stopWatches     func()

	mu sync.Mutex
	// seen has, for the ID of each new instance, the times at which its watchers first saw it.
	seen map[string][]time.Time
}

func newDatacenter(agents int) *datacenter {
	d := &datacenter{agents: make([]*agentproc.Server, agents), seen: map[string][]time.Time{}}
	d.certs = peer.Certs(agentproc.Must(os.MkdirTemp("", "realagents")))
	d.target = httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	d.ctx, d.stopWatches = context.WithCancel(context.Background())
	return d
}

func (d *datacenter) close() {
	d.stopWatches()
	agentproc.StopAll()
	d.target.Close()
	_ = os.RemoveAll(string(d.certs))
}

func (d *datacenter) config(certificate string) string {
	return fmt.Sprintf(commonConfig, token, d.certs.File("ca"), d.certs.File(certificate), d.certs.File(certificate+"-key"))
}

// serviceOf names the service in a slot of an agent. Neighbouring agents have the same services.
func serviceOf(agent, slot int) string {
	return fmt.Sprint("service-", agent/instancesOfService, "-", slot)
}

func (d *datacenter) instance(id, service string) string {
	return fmt.Sprintf(`{"id": %q, "name": %q, "port": 80, "check": {"http": %q, "interval": "%s", "status": "passing"}}`,
		id, service, d.target.URL, checkInterval)
}

// start returns when all instances are in the catalog, every check has run, and every agent has its watch.
func (d *datacenter) start(binary string) {
	agentproc.Must(0, peer.MakeCerts(d.certs))
	management := fmt.Sprintf("acl { tokens { initial_management = %q } }", token)
	for i := range serverCount {
		flags := []string{"-server", "-bootstrap-expect", fmt.Sprint(serverCount), "-node", fmt.Sprint("server-", i), "-hcl", management}
		if i > 0 {
			flags = append(flags, "-retry-join", d.servers[0].Gossip)
		}
		d.servers = append(d.servers, agentproc.Launch(binary, agentproc.Production, append(flags, "-hcl", d.config("server"))...))
	}
	d.servers[0].Await("/v1/catalog/service/consul", "ServiceID", serverCount)
	for i := range d.agents {
		d.agents[i] = agentproc.Launch(binary, "", "-hcl", d.config("client"), "-node", fmt.Sprint("agent-", i), "-retry-join", d.servers[i%serverCount].Gossip)
		d.agents[i].Await("/v1/status/leader", "127.0.0.1", 1)
		for slot := range instancesOfAgent {
			d.agents[i].Put("/v1/agent/service/register", d.instance(fmt.Sprint("old-", slot), serviceOf(i, slot)))
		}
	}
	for i, agent := range d.agents {
		agent.Await(fmt.Sprint("/v1/health/node/agent-", i), `"Status":"passing"`, 1+instancesOfAgent)
		go d.watch(agent, serviceOf(i, 0))
	}
	// By then the gossip about the joins has ended, too.
	time.Sleep(checkInterval)
}

// watch keeps a blocking query at an agent, and notes when each new instance first appears.
func (d *datacenter) watch(agent *agentproc.Server, service string) {
	known, index := map[string]bool{}, "0"
	client := &http.Client{Transport: &http.Transport{DisableCompression: true}}
	for d.ctx.Err() == nil {
		url := fmt.Sprintf("http://%s/v1/health/service/%s?index=%s", agent.HTTP, service, index)
		response, err := client.Do(agentproc.Must(http.NewRequestWithContext(d.ctx, http.MethodGet, url, nil)))
		if err != nil {
			time.Sleep(time.Second)
			continue
		}
		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		arrived := time.Now()
		var entries []struct{ Service struct{ ID string } }
		if json.Unmarshal(body, &entries) != nil {
			time.Sleep(time.Second)
			continue
		}
		index = response.Header.Get("X-Consul-Index")
		d.mu.Lock()
		for _, entry := range entries {
			if id := entry.Service.ID; strings.HasPrefix(id, "new-") && !known[id] {
				known[id], d.seen[id] = true, append(d.seen[id], arrived)
			}
		}
		d.mu.Unlock()
	}
}

// deploy replaces the watched instance on every agent, and returns the milliseconds from each registration to its last watcher.
func (d *datacenter) deploy() []float64 {
	begun, delays := time.Now(), make([]float64, len(d.agents))
	agentproc.Together(len(d.agents), func(i int) {
		time.Sleep(time.Until(begun.Add(deployLength * time.Duration(i) / time.Duration(len(d.agents)))))
		id, written := fmt.Sprint("new-", i), time.Now()
		d.agents[i].Put("/v1/agent/service/register", d.instance(id, serviceOf(i, 0)))
		d.agents[i].Put("/v1/agent/service/deregister/old-0", "")
		watchers := min(instancesOfService, len(d.agents)-i/instancesOfService*instancesOfService)
		d.agents[i].Until("the watchers of "+id, func() bool {
			d.mu.Lock()
			defer d.mu.Unlock()
			if len(d.seen[id]) < watchers {
				return false
			}
			delays[i] = d.seen[id][watchers-1].Sub(written).Seconds() * 1000
			return true
		})
	})
	return delays
}
