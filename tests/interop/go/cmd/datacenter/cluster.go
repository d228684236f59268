package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/peer"
)

const (
	serverCount = 3
	// managementToken protects nothing: the servers listen on loopback, and are gone after the run.
	managementToken = "7f1c2d3e-0000-4000-8000-00000000dc01"
	// nodesPerTxn keeps a transaction within the 128 operations that the HTTP API allows.
	nodesPerTxn = 5
	// insistPause is the pause between the coordinator's attempts at one call.
	insistPause = 20 * time.Millisecond
)

const serverConfig = `
server = true
bootstrap_expect = 3
performance { raft_multiplier = %[5]d }
limits { rpc_handshake_timeout = "60s" }
acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = %[1]q, agent = %[1]q }
}
tls {
  internal_rpc {
    ca_file = %[2]q
    cert_file = %[3]q
    key_file = %[4]q
    verify_incoming = true
    verify_outgoing = true
    verify_server_hostname = true
  }
}
`

// cluster is the three servers, and the coordinator's client of them.
type cluster struct {
	servers []*agentproc.Server
	certs   peer.Certs
	pool    *pool
	// leader is the server that was last seen leading. killed is -1 while all servers run.
	leader, killed atomic.Int32
}

func startCluster(ctx context.Context, binary string, raftMultiplier int, pingTimeout time.Duration) (*cluster, error) {
	dir, err := os.MkdirTemp("", "datacenter")
	if err != nil {
		return nil, err
	}
	onCleanup(func() { os.RemoveAll(dir) })
	c := &cluster{certs: peer.Certs(dir)}
	c.killed.Store(-1)
	if err := peer.MakeCerts(c.certs); err != nil {
		return nil, err
	}
	config := fmt.Sprintf(serverConfig, managementToken, c.certs.File("ca"), c.certs.File("server"), c.certs.File("server-key"), raftMultiplier)
	starting, cancel := context.WithTimeout(ctx, time.Duration(raftMultiplier)*time.Minute)
	defer cancel()
	var addresses []string
	for i := range serverCount {
		flags := []string{"-node", fmt.Sprint("server-", i), "-hcl", config}
		for _, earlier := range c.servers {
			flags = append(flags, "-retry-join", earlier.Gossip, "-retry-interval", "200ms")
		}
		s := agentproc.Launch(binary, "", flags...)
		onCleanup(s.Stop)
		go func() {
			<-s.Exited()
			cancel()
		}()
		c.servers, addresses = append(c.servers, s), append(addresses, s.RPC)
	}
	n, err := newNetwork(addresses, c.certs, pingTimeout)
	if err != nil {
		return nil, err
	}
	// Only servers connect from 127.0.0.1, which is how their traffic among each other is recognized.
	c.pool = newPool(ctx, n, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}, 0)
	peer.Through = &peer.Secure{Config: n.tls}
	if _, err := c.insist(starting, putKey(globalKey, 0)); err != nil {
		for _, s := range c.servers {
			if exit := s.ExitError(); exit != nil {
				return nil, exit
			}
		}
		return nil, fmt.Errorf("the servers do not accept a write: %w", err)
	}
	c.findLeader()
	return c, nil
}

func putKey(key string, version int) request {
	args := peer.Put(key, keyValue(version))
	args.Token = managementToken
	return request{method: "KVS.Apply", args: &args}
}

func (c *cluster) pids() (pids []int) {
	for _, s := range c.servers {
		pids = append(pids, s.PID())
	}
	return pids
}

func (c *cluster) alive() (servers []int) {
	for i := range c.servers {
		if i != int(c.killed.Load()) {
			servers = append(servers, i)
		}
	}
	return servers
}

// insist repeats a call until it succeeds or the context ends. It tries the leader first, and has no back-off.
func (c *cluster) insist(ctx context.Context, r request) (packed, error) {
	for server := int(c.leader.Load()); ; server = (server + 1) % serverCount {
		if server == int(c.killed.Load()) {
			continue
		}
		response, err := c.pool.callServer(server, r)
		if err == nil {
			return response, nil
		}
		c.pool.count(err)
		if !sleep(ctx, insistPause) {
			return nil, fmt.Errorf("%s: %w", r.method, err)
		}
	}
}

// findLeader updates c.leader, and returns false if no server knows of a leader.
func (c *cluster) findLeader() bool {
	for _, server := range c.alive() {
		response, _ := c.pool.callServer(server, request{method: "Status.Leader", args: object{"Datacenter": peer.Datacenter}})
		if leader := slices.Index(c.pool.servers, string(response.content())); leader >= 0 && leader != int(c.killed.Load()) {
			c.leader.Store(int32(leader))
			return true
		}
	}
	return false
}

func (c *cluster) killLeader() {
	c.killed.Store(c.leader.Load())
	c.servers[c.leader.Load()].Signal(syscall.SIGKILL)
}

// raftPosition returns the highest term and index in the servers' logs.
func (c *cluster) raftPosition() (term, index int) {
	for _, server := range c.alive() {
		stats, _ := c.pool.callServer(server, request{method: "Status.RaftStats", args: peer.Empty{}})
		term, index = max(term, int(stats.field("LastTerm").number())), max(index, int(stats.field("LastIndex").number()))
	}
	return term, index
}

// inParallel runs job(0) to job(count-1), `width` at a time. Each goroutine stops at its first error.
func inParallel(count, width int, job func(int) error) error {
	var taken atomic.Int64
	var group sync.WaitGroup
	failures := make([]error, width)
	for lane := range width {
		group.Add(1)
		go func() {
			defer group.Done()
			for failures[lane] == nil {
				i := int(taken.Add(1)) - 1
				if i >= count {
					return
				}
				failures[lane] = job(i)
			}
		}()
	}
	group.Wait()
	return cmp.Or(failures...)
}

// seed writes policies, tokens, keys and the catalog, and returns when every server has applied them.
func (c *cluster) seed(ctx context.Context, agents int) error {
	if err := c.seedACLs(ctx, agents); err != nil {
		return err
	}
	err := inParallel((agents+nodesPerTxn-1)/nodesPerTxn, 4, func(batch int) error {
		var ops []object
		for node := batch * nodesPerTxn; node < min((batch+1)*nodesPerTxn, agents); node++ {
			ops = append(ops, seedOps(node)...)
		}
		args := object{"Datacenter": peer.Datacenter, "Token": managementToken, "Ops": ops}
		response, err := c.insist(ctx, request{method: "Txn.Apply", args: args})
		for failure := range response.field("Errors").items() {
			return errors.New("Txn.Apply: " + string(failure.field("What").content()))
		}
		return cmp.Or(err, ctx.Err())
	})
	if err != nil {
		return err
	}
	if _, err := c.insist(ctx, putKey("seeded", 1)); err != nil {
		return err
	}
	read := peer.Get("seeded", 0, 0)
	read.Token, read.AllowStale = managementToken, true
	for server := range serverCount {
		for {
			if response, _ := c.pool.callServer(server, request{method: "KVS.Get", args: &read}); len(response.field("Entries").content()) > 0 {
				break
			}
			if !sleep(ctx, 100*time.Millisecond) {
				return fmt.Errorf("server %d does not catch up", server)
			}
		}
	}
	return nil
}

func seedOps(node int) []object {
	setKey := func(key string) object {
		return object{"KV": peer.TxnKV{Verb: peer.OpSet, DirEnt: peer.DirEntry{Key: key, Value: keyValue(0)}}}
	}
	setCheck := func(check *healthCheck) object { return object{"Check": object{"Verb": "set", "Check": check}} }
	ops := []object{{"Node": object{"Verb": "set", "Node": nodeRecord(node)}}, setCheck(livenessCheck(node, 0, false)), setKey(hostKey(node))}
	for slot := range slots {
		instance, check := instanceRecords(node, slot, slotState{})
		ops = append(ops, object{"Service": object{"Verb": "set", "Node": nodeName(node), "Service": instance}}, setCheck(check))
	}
	if team := node / teamSize; node%teamSize == 0 {
		ops = append(ops, setKey(teamKey(team)), setKey(teamPrefix(team)+"database"), setKey(teamPrefix(team)+"limits"))
	}
	return ops
}

const (
	discoveryRules = `node_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }
key_prefix "config/global/" { policy = "read" }
key_prefix "config/hosts/" { policy = "read" }`
	teamRules = `service_prefix "%s-" { policy = "write" }
key_prefix %q { policy = "read" }`
)

func (c *cluster) seedACLs(ctx context.Context, agents int) error {
	// The last policy is the one that all tokens have.
	policies := make([]object, teams(agents)+1)
	err := inParallel(len(policies), 4, func(i int) error {
		policy := object{"Name": "discovery", "Rules": discoveryRules}
		if i < teams(agents) {
			policy = object{"Name": teamName(i), "Rules": fmt.Sprintf(teamRules, teamName(i), teamPrefix(i))}
		}
		args := object{"Datacenter": peer.Datacenter, "Token": managementToken, "Policy": policy}
		response, err := c.insist(ctx, request{method: "ACL.PolicySet", args: args})
		policies[i] = object{"ID": string(response.field("ID").content())}
		return err
	})
	if err != nil {
		return err
	}
	return inParallel(agents, 64, func(node int) error {
		token := object{
			"AccessorID": uuid(idAccessor, node), "SecretID": uuid(idSecret, node), "Description": "agent token of " + nodeName(node),
			"Policies":       []object{policies[len(policies)-1], policies[node/teamSize]},
			"NodeIdentities": []object{{"NodeName": nodeName(node), "Datacenter": peer.Datacenter}},
		}
		args := object{"Datacenter": peer.Datacenter, "Token": managementToken, "ACLToken": token, "Create": true}
		if _, err := c.pool.callServer(int(c.leader.Load()), request{method: "ACL.TokenSet", args: args}); err == nil {
			return nil
		}
		// The failed attempt may have created the token, and then only an update succeeds.
		for create := false; ; create = !create {
			args["Create"] = create
			if _, err := c.pool.call(request{method: "ACL.TokenSet", args: args, isWrite: true}); err == nil || !sleep(ctx, insistPause) {
				return err
			}
		}
	})
}
