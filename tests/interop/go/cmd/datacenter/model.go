package main

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
)

// The datacenter is a pure function of its size, so the coordinator and the workers agree on it without exchanging it.

const (
	// slots is the number of service instances on a node.
	slots = 10
	// teamSize is the number of consecutive nodes that share a policy, a configuration key and their services.
	teamSize = 200
	zones    = 5
	// failingZone is the zone that fails. Node 0 is outside it.
	failingZone = zones - 1
	// sharedFrom is the first slot of node 0 whose service the whole datacenter depends on. Every agent subscribes to one of these
	// services, so one write to node 0 reaches all agents.
	sharedFrom = 4
	// balancerEvery is how many agents there are for each one with a blocking query on health.
	balancerEvery = 20
)

// roles has, for each slot, the number of consecutive nodes that run the same service in it.
var roles = [slots]struct {
	name string
	size int
}{
	{"web", 200}, {"api", 100}, {"worker", 50}, {"search", 25}, {"auth", 25},
	{"cache", 20}, {"billing", 20}, {"queue", 10}, {"ledger", 10}, {"mailer", 10},
}

// service is identified by its first node and its slot.
type service struct{ First, Slot int }

func serviceOf(node, slot int) service { return service{node - node%roles[slot].size, slot} }

func (s service) name() string {
	return fmt.Sprintf("%s-%s-%d", teamName(s.First/teamSize), roles[s.Slot].name, s.First%teamSize/roles[s.Slot].size)
}

func allServices(agents int) (all []service) {
	for slot, role := range roles {
		for first := 0; first < agents; first += role.size {
			all = append(all, service{first, slot})
		}
	}
	return all
}

// upstreams returns the services that an agent subscribes to, and a further one for its blocking query if it has one.
func upstreams(node int, all []service) (subscribed [3]service, polled service) {
	random := rand.New(rand.NewPCG(uint64(node), 1))
	subscribed[0] = service{0, sharedFrom + node%(slots-sharedFrom)}
	for i := 1; i < len(subscribed); {
		if subscribed[i] = all[random.IntN(len(all))]; subscribed[i] != subscribed[0] && subscribed[i] != subscribed[i-1] {
			i++
		}
	}
	return subscribed, all[random.IntN(len(all))]
}

func teams(agents int) int        { return (agents + teamSize - 1) / teamSize }
func teamName(team int) string    { return fmt.Sprintf("team%02d", team) }
func nodeName(node int) string    { return fmt.Sprintf("node-%06d", node) }
func inFailingZone(node int) bool { return node%zones == failingZone }

func nodeAddress(node int) string {
	return fmt.Sprintf("10.%d.%d.%d", node/62500, node/250%250, 1+node%250)
}

func sourceAddress(node int) *net.TCPAddr {
	return &net.TCPAddr{IP: net.IPv4(127, byte(1+node/62500), byte(node/250%250), byte(1+node%250))}
}

// Kinds of UUID.
const (
	idNode = iota
	idAccessor
	idSecret
	idCommit
)

// uuid returns the same random-looking UUID for the same arguments.
func uuid(kind, n int) string {
	random := rand.New(rand.NewPCG(uint64(n), uint64(100+kind)))
	a, b := random.Uint64(), random.Uint64()
	return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", a>>32, a>>16&0xffff, a&0xffff, b>>48, b&(1<<48-1))
}

// Keys that agents watch.
const globalKey = "config/global/flags"

func teamPrefix(team int) string { return "config/" + teamName(team) + "/" }
func teamKey(team int) string    { return teamPrefix(team) + "release" }
func hostKey(node int) string    { return "config/hosts/" + nodeName(node) }

// keyValue is about 200 bytes.
func keyValue(version int) []byte {
	return []byte(versioned(strings.Repeat("feature_flag = enabled\n", 8), version))
}

// versioned appends the number by which watchers recognize a write.
func versioned(text string, version int) string { return fmt.Sprintf("%s #%d", text, version) }

// trailingNumber returns the number at the end of a text: a version, a generation or a node.
func trailingNumber(text []byte) (n int) {
	for i, unit := len(text)-1, 1; i >= 0 && text[i] >= '0' && text[i] <= '9'; i, unit = i-1, unit*10 {
		n += int(text[i]-'0') * unit
	}
	return n
}

// slotState is the instance in a slot. A deployment raises Generation from 0 to 1. The check is critical at odd versions.
type slotState struct{ Generation, Version int }

// nodeState is what the benchmark changes on a node. Its liveness check is critical while Failed is set.
type nodeState struct {
	Slots   [slots]slotState
	Version int
	Failed  bool
}

func instanceID(node, slot, generation int) string {
	return fmt.Sprintf("%s-%s-r%d", serviceOf(node, slot).name(), uuid(idNode, node)[:8], generation)
}

func nodeRecord(node int) catalogNode {
	address := nodeAddress(node)
	return catalogNode{
		ID: uuid(idNode, node), Node: nodeName(node), Address: address,
		TaggedAddresses: map[string]string{"lan": address, "lan_ipv4": address, "wan": address, "wan_ipv4": address},
		Meta: map[string]string{
			"consul-network-segment": "", "consul-version": "1.21.4",
			"zone": fmt.Sprint("zone-", node%zones), "instance-type": "m6i.2xlarge",
		},
	}
}

// instanceRecords returns an instance and its check.
func instanceRecords(node, slot int, state slotState) (*nodeService, *healthCheck) {
	of := serviceOf(node, slot)
	release := fmt.Sprintf("2.%d.%d", 10+slot, state.Generation)
	instance := &nodeService{
		ID: instanceID(node, slot, state.Generation), Service: of.name(), Port: 20000 + (node*37+slot*1009+state.Generation)%12000,
		Tags: []string{"production", "http", "v" + release},
		Meta: map[string]string{
			"version": release, "team": teamName(node / teamSize),
			"commit": uuid(idCommit, (of.First*slots+slot)*2+state.Generation)[:8],
		},
	}
	instance.Weights.Passing, instance.Weights.Warning = 1, 1
	url := fmt.Sprintf("http://%s:%d/health", nodeAddress(node), instance.Port)
	status, output := "passing", `HTTP GET `+url+`: 200 OK Output: {"status":"ok"}`
	if state.Version%2 == 1 {
		status, output = "critical", `HTTP GET `+url+`: 503 Service Unavailable Output: {"status":"database unreachable"}`
	}
	return instance, &healthCheck{
		Node: nodeName(node), CheckID: "service:" + instance.ID, Name: "Service '" + instance.Service + "' check",
		Status: status, Output: versioned(output, state.Version), Type: "http", Interval: "10s", Timeout: "2s",
		ServiceID: instance.ID, ServiceName: instance.Service, ServiceTags: instance.Tags,
	}
}

// livenessID is the ID of the check that stands in for serfHealth.
const livenessID = "nodeHealth"

func livenessCheck(node, version int, failed bool) *healthCheck {
	status, output := "passing", "Agent alive and reachable"
	if failed {
		status, output = "critical", "Agent not live or unreachable"
	}
	return &healthCheck{Node: nodeName(node), CheckID: livenessID, Name: "Node Health Status", Status: status, Output: versioned(output, version)}
}

// truth is the state that all planned writes lead to.
type truth struct {
	Nodes []nodeState
	// Keys has the versions of the keys that were changed.
	Keys map[string]int
}

// digest returns the value that view.digest has for a correct view of the service.
func (t *truth) digest(s service) (sum uint64) {
	for node := s.First; node < min(s.First+roles[s.Slot].size, len(t.Nodes)); node++ {
		state := t.Nodes[node]
		record := nodeRecord(node)
		registered, check := instanceRecords(node, s.Slot, state.Slots[s.Slot])
		var one instance
		one.setNode([]byte(record.Node))
		one.setID([]byte(registered.ID))
		one.setPort(uint64(registered.Port))
		one.add([]byte(record.Address))
		for _, tag := range registered.Tags {
			one.add([]byte(tag))
		}
		for _, meta := range []map[string]string{record.Meta, registered.Meta} {
			for key, value := range meta {
				one.addPair([]byte(key), []byte(value))
			}
		}
		for _, c := range []*healthCheck{check, livenessCheck(node, state.Version, state.Failed)} {
			one.addCheck([]byte(c.CheckID), []byte(c.Status), []byte(c.Output))
		}
		sum += one.digest()
	}
	return sum
}
