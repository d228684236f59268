package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/figures"
	"proconsul.test/interop/peer"
)

const ownServices = 20

// compareClients measures two client agents side by side in front of one server. Each has services with an HTTP check.
func compareClients(serverBinary string, binaries ...string) {
	behind := startAll(serverBinary)[0]
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer target.Close()
	var services strings.Builder
	for i := range ownServices {
		fmt.Fprintf(&services, "services { name = \"own%d\", port = 80, check { http = %q, interval = \"%s\" } }\n", i, target.URL, checkInterval)
	}

	// The agents of the last round stay for the other figures.
	agents := make([]*server, len(binaries))
	answering := make([][]float64, len(binaries))
	for round := range rounds {
		for i, binary := range binaries {
			node := fmt.Sprintf("client-%d-%d", i, round)
			agents[i] = &server{agentproc.Launch(binary, services.String(), "-node", node, "-retry-join", behind.Gossip)}
			answering[i] = append(answering[i], agents[i].Await("/v1/status/leader", "127.0.0.1", 1).Seconds()*1000)
			agents[i].Await("/v1/catalog/node-services/"+node, `"own`, 2*ownServices)
		}
		if round < rounds-1 {
			agentproc.Together(len(agents), func(i int) {
				agents[i].Put("/v1/agent/leave", "")
				agents[i].Stop()
			})
		}
	}
	figures.Row("from the start until a server responds through it, ms", figures.Each(answering, figures.Median))

	// Every check has run and is in the catalog by then.
	time.Sleep(checkInterval + syncTime)
	figures.Row("at rest: CPU, ms per second", together(func(s *server) float64 { return s.cpuPerSecond(2 * checkInterval) }, agents))
	mebibytes := func(memory func(pid int) int64) []float64 {
		return figures.Each(agents, func(s *server) float64 { return float64(memory(s.PID())) / (1 << 20) })
	}
	figures.Row("at rest: resident memory, MiB", mebibytes(peer.RSS))
	figures.Row("at rest: its anonymous part, MiB", mebibytes(peer.AnonymousRSS))
	compareRequests(agents)
}
