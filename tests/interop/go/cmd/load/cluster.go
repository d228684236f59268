package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"proconsul.test/interop/agentproc"
	"proconsul.test/interop/peer"
)

// managementToken is the token of the servers that `load compare` starts with ACLs.
const managementToken = "00000000-0000-0000-0000-00000000beac"

// A setup is a way to start servers. All servers have a data directory.
type setup struct {
	servers    int
	acls, mtls bool
	// more returns further configuration for the server with this number, and env has further variables.
	more func(server int) string
	env  []string
}

// cluster is the servers of one binary. There may be only one.
type cluster []*agentproc.Server

// start starts the servers, and waits until all are in the catalog. certs is the folder with the certificates for mTLS.
func (s setup) start(binary, certs string) (c cluster) {
	// A server that a load kills comes back, and must still be a voter then.
	config := agentproc.Production + `retry_interval = "200ms", autopilot { cleanup_dead_servers = false }` + "\n"
	if s.acls {
		config += fmt.Sprintf(`acl { enabled = true, default_policy = "deny", tokens { initial_management = %[1]q, agent = %[1]q } }`+"\n", managementToken)
	}
	if s.mtls {
		config += fmt.Sprintf(`tls { internal_rpc { ca_file = %q, cert_file = %q, key_file = %q, verify_incoming = true, verify_outgoing = true } }`,
			filepath.Join(certs, "ca.pem"), filepath.Join(certs, "server.pem"), filepath.Join(certs, "server-key.pem"))
	}
	for i := range s.servers {
		flags := []string{"-server", "-node", fmt.Sprint("server-", i), "-bootstrap-expect", fmt.Sprint(s.servers)}
		if i > 0 {
			flags = append(flags, "-retry-join", c[0].Gossip)
		}
		if s.more != nil {
			flags = append(flags, "-hcl", s.more(i))
		}
		c = append(c, agentproc.LaunchWith(s.env, binary, config, flags...))
		if s.acls {
			c[i].Token = managementToken
		}
	}
	for _, server := range c {
		s.awaitReady(server)
	}
	return c
}

// awaitReady waits until all servers are in the catalog, and for the first CA root, which a new leader writes last of all.
func (s setup) awaitReady(server *agentproc.Server) {
	if s.mtls {
		server.Await("/v1/catalog/service/consul", "ServiceID", s.servers)
		server.Await("/v1/connect/ca/roots", "BEGIN CERTIFICATE", 1)
		return
	}
	query := peer.DCSpecificRequest{Datacenter: peer.Datacenter, QueryOptions: peer.QueryOptions{Token: server.Token}}
	server.Until("its nodes and CA roots", func() bool {
		var reply struct{ Nodes, Roots []struct{} }
		return server.Call("Catalog.ListNodes", query, &reply) == nil && len(reply.Nodes) >= s.servers &&
			server.Call("ConnectCA.Roots", query, &reply) == nil && len(reply.Roots) > 0
	})
}

// leaderFirst waits until one of the servers reports itself as the leader, and returns the servers with the leader first.
func (c cluster) leaderFirst() cluster {
	for begun := time.Now(); time.Since(begun) < answerLimit; time.Sleep(2 * time.Millisecond) {
		for i, server := range c {
			var leader string
			if len(c) == 1 || (server.Call("Status.Leader", struct{}{}, &leader) == nil && leader == server.RPC) {
				return slices.Concat(c[i:], c[:i])
			}
		}
	}
	panic(fmt.Sprint("there is no leader after ", answerLimit))
}

// failover kills or freezes the leader, and returns the time until the next leader has acknowledged a write. Then it brings the
// former leader back, and waits until that server has the write.
func (c cluster) failover(signal syscall.Signal) time.Duration {
	c = c.leaderFirst()
	former, key := c[0], fmt.Sprint("bench/failover/", serials.Add(1))
	begun := time.Now()
	former.Signal(signal)
	caller := agentproc.Must(peer.DialSingle(c[1:].leaderFirst()[0].RPC))
	defer caller.Close()
	caller.Conn.SetDeadline(time.Now().Add(answerLimit))
	agentproc.Must(0, put(caller, key, smallValue))
	took := time.Since(begun)

	if signal == syscall.SIGSTOP {
		former.Signal(syscall.SIGCONT)
	} else {
		former.Restart()
	}
	former.Await("/v1/kv/"+key+"?stale", "ModifyIndex", 1)
	former.Await("/v1/operator/raft/configuration", `"Voter":true`, len(c))
	return took
}
