package main

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"proconsul.test/interop/peer"
)

// The shape of the catalog. Its size is the number of instances, of which every other is a sidecar.
const (
	instancesPerNode  = 10
	instancesPerName  = 50
	instancesPerToken = 2
	upstreamsPerName  = 3
	// fillWriters is the number of writes in flight while the catalog is filled.
	fillWriters = 64
)

// catalog describes a service mesh. With 10,000 instances it has 1,000 nodes, 20,000 checks, 5,000 tokens and 200 services. Each
// service has 25 instances with sidecars, service defaults, three upstreams, and intentions that allow its three downstreams.
type catalog struct {
	nodes, names, tokens int
	management           string
}

func catalogOf(o options) (catalog, error) {
	c := catalog{nodes: o.units / instancesPerNode, names: o.units / instancesPerName, tokens: o.units / instancesPerToken, management: o.management}
	if c.names < instancesPerNode {
		return c, fmt.Errorf("a catalog has at least %d instances", instancesPerNode*instancesPerName)
	}
	return c, nil
}

// name returns the name of a service. The numbers wrap around.
func (c catalog) name(i int) string { return fmt.Sprint("svc-", (i+c.names)%c.names) }

func (c catalog) request(fields object) object {
	fields["Datacenter"], fields["Token"] = peer.Datacenter, c.management
	return fields
}

func uuid(kind, i int) string { return fmt.Sprintf("%08x-0000-0000-0000-%012x", kind, i) }

// registration returns the request for instance i with its node and two checks. A revision other than 0 moves it to another port.
func (c catalog) registration(i, revision int) object {
	node, slot := i/instancesPerNode, i%instancesPerNode/2
	nodeName, name := fmt.Sprint("node-", node), c.name(i/2)
	service := object{
		"ID": name, "Service": name, "Port": 8000 + slot + revision%10000,
		"Tags": []string{"v1", "prod"}, "Meta": object{"team": fmt.Sprint("t", slot)},
	}
	if i%2 == 1 {
		var upstreams []object
		for step := 1; step <= upstreamsPerName; step++ {
			upstreams = append(upstreams, object{"DestinationName": c.name(i/2 + step), "LocalBindPort": 9000 + step})
		}
		service = object{
			"Kind": "connect-proxy", "ID": name + "-sidecar-proxy", "Service": name + "-sidecar-proxy", "Port": 21000 + slot,
			"Proxy": object{"DestinationServiceName": name, "DestinationServiceID": name, "Upstreams": upstreams},
		}
	}
	check := func(number int) object {
		return object{
			"Node": nodeName, "CheckID": fmt.Sprint(service["ID"], ":", number), "Name": fmt.Sprint("check ", number),
			"ServiceID": service["ID"], "Status": "passing", "Output": "HTTP GET /health: 200 OK",
		}
	}
	return c.request(object{
		"Node": nodeName, "ID": uuid(1, node), "Address": fmt.Sprintf("10.%d.%d.%d", node>>16, node>>8&255, node&255),
		"NodeMeta": object{"rack": fmt.Sprint("r", node%40)}, "Service": service, "Checks": []object{check(1), check(2)},
	})
}

// entry returns the request for a config entry. On the wire it is a byte string that holds the entry's kind and then the request.
func (c catalog) entry(entry object) []byte {
	return peer.Encode(entry["Kind"], c.request(object{"Op": "upsert", "Entry": entry}))
}

func (c catalog) defaults(i int) any {
	return c.entry(object{"Kind": "service-defaults", "Name": c.name(i), "Protocol": "http"})
}

func (c catalog) intentions(i int) any {
	var sources []object
	for step := 1; step <= upstreamsPerName; step++ {
		sources = append(sources, object{"Name": c.name(i - step), "Action": "allow"})
	}
	return c.entry(object{"Kind": "service-intentions", "Name": c.name(i), "Sources": sources})
}

func (c catalog) token(i int) any {
	return c.request(object{"Create": true, "ACLToken": object{
		"AccessorID": uuid(2, i), "SecretID": uuid(3, i), "ServiceIdentities": []object{{"ServiceName": c.name(i)}},
	}})
}

// fillCatalog writes the catalog to a server with ACLs, and leaves it there. Its calls are the registrations.
func fillCatalog(o options, r *result) error {
	c, err := catalogOf(o)
	if err != nil {
		return err
	}
	if err := writeAll(o, "ConfigEntry.Apply", c.names, c.defaults); err != nil {
		return err
	}
	if err := writeAll(o, "ConfigEntry.Apply", c.names, c.intentions); err != nil {
		return err
	}
	r.Units = c.nodes * instancesPerNode
	window := open(0, o.pid)
	if err := writeAll(o, "Catalog.Register", r.Units, func(i int) any { return c.registration(i, 0) }); err != nil {
		return err
	}
	window.close(int64(r.Units), r)
	return writeAll(o, "ACL.TokenSet", c.tokens, c.token)
}

// writeAll makes the calls args(0) to args(count-1), several at a time.
func writeAll(o options, method string, count int, args func(i int) any) error {
	conn, err := o.dialOnce(peer.ByteYamux, nil)
	if err != nil {
		return err
	}
	session, err := peer.NewSession(conn, nil)
	if err != nil {
		return err
	}
	defer session.Close()
	var next atomic.Int64
	ended := make(chan error, fillWriters)
	for range fillWriters {
		go func() {
			var err error
			for i := int(next.Add(1)) - 1; i < count && err == nil; i = int(next.Add(1)) - 1 {
				err = session.Call(method, args(i), nil)
			}
			ended <- err
		}()
	}
	for range fillWriters {
		if err := <-ended; err != nil {
			return fmt.Errorf("%s: %w", method, err)
		}
	}
	return nil
}

// catalogCalls repeats one call on the catalog of catalog-fill. With -changing, a write and the read after it count as one call.
//
// The write moves an instance of svc-1 to another port. That service is an upstream of svc-0, whose topology is read, so the write
// changes the index of both reads. The scenario catalog-write is the write alone.
func catalogCalls(o options, r *result) error {
	c, err := catalogOf(o)
	if err != nil {
		return err
	}
	w, err := writer(o)
	if err != nil {
		return err
	}
	defer w.Close()
	write := func() error { return w.Call("Catalog.Register", c.registration(2, int(serials.Add(1))), nil) }
	call := write
	if o.scenario != "catalog-write" {
		read, index := c.reader(w, o.scenario), uint64(0)
		call = func() error {
			if o.changing {
				if err := write(); err != nil {
					return err
				}
			}
			previous := index
			if index, err = read(); err == nil && o.changing && index == previous {
				return errors.New("the write did not change the index of the read")
			}
			return err
		}
	}
	var p phase
	all, ended := []*stats{{}}, make(chan error, 1)
	go func() { ended <- repeat(new(sync.Mutex), all[0], &p, call) }()
	measure(o, r, &p, all)
	failure := <-ended
	quantiles(r, all)
	return failure
}

// reader returns the read of a scenario, which checks the size of the response and returns its index.
func (c catalog) reader(w *peer.Caller, scenario string) func() (uint64, error) {
	if scenario == "list-services" {
		return func() (uint64, error) {
			var reply peer.IndexedServices
			err := w.Call("Catalog.ListServices", c.request(object{}), &reply)
			if err == nil && len(reply.Services) < 2*c.names {
				err = fmt.Errorf("the list has %d services; run catalog-fill first", len(reply.Services))
			}
			return reply.Index, err
		}
	}
	return func() (uint64, error) {
		var reply struct {
			ServiceTopology struct{ Upstreams, Downstreams []peer.Empty }
			peer.QueryMeta
		}
		err := w.Call("Internal.ServiceTopology", c.request(object{"ServiceName": c.name(0)}), &reply)
		if err == nil && (len(reply.ServiceTopology.Upstreams) == 0 || len(reply.ServiceTopology.Downstreams) == 0) {
			err = errors.New("the topology lacks upstreams or downstreams; run catalog-fill first")
		}
		return reply.Index, err
	}
}
