package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/hashicorp/raft"

	"proconsul.test/raft/control"
)

type server struct {
	raft    *raft.Raft
	machine *machine
	log     raft.LogStore
}

func (s *server) serve(conn net.Conn) {
	defer conn.Close()
	in, out := json.NewDecoder(conn), json.NewEncoder(conn)
	for {
		var request control.Request
		if in.Decode(&request) != nil {
			return
		}
		reply, err := s.answer(request)
		if err != nil {
			reply = control.Reply{Error: err.Error()}
		}
		if out.Encode(reply) != nil {
			return
		}
	}
}

func (s *server) answer(r control.Request) (reply control.Reply, err error) {
	id, address := raft.ServerID(r.Server.ID), raft.ServerAddress(r.Server.Address)
	switch r.Op {
	case "status":
		reply = s.status()
	case "bootstrap":
		err = s.bootstrap(r.Servers)
	case "set":
		extensions := append([]byte(nil), r.Extensions...) // nil when empty
		future := s.raft.ApplyLog(raft.Log{Data: []byte(r.Key + "=" + r.Value), Extensions: extensions}, 0)
		err = future.Error()
		reply.Index = future.Index()
	case "get":
		// VerifyLeader does not wait until a new leader has applied the entries of earlier terms.
		err = s.raft.Barrier(0).Error()
		reply.Value = string(s.machine.get(r.Key))
	case "add":
		add := s.raft.AddNonvoter
		if r.Server.Voter {
			add = s.raft.AddVoter
		}
		err = add(id, address, 0, 0).Error()
	case "demote":
		err = s.raft.DemoteVoter(id, 0, 0).Error()
	case "remove":
		err = s.raft.RemoveServer(id, 0, 0).Error()
	case "transfer":
		err = s.raft.LeadershipTransferToServer(id, address).Error()
	case "snapshot":
		err = s.raft.Snapshot().Error()
	case "restore":
		err = s.restore(r)
	case "state":
		state := s.machine.copy()
		reply = control.Reply{Index: state.index, Chain: state.chain, Values: map[string]string{}}
		for key, value := range state.values {
			reply.Values[key] = string(value)
		}
	case "entries":
		reply.Entries, err = s.entries(r.Index, r.Count)
	default:
		err = fmt.Errorf("no operation %q", r.Op)
	}
	return reply, err
}

func (s *server) status() control.Reply {
	reply := control.Reply{
		Leads: s.raft.State() == raft.Leader, Term: s.raft.CurrentTerm(),
		Index: s.machine.index(), Replaced: s.machine.replaced.Load(),
	}
	for _, it := range s.raft.GetConfiguration().Configuration().Servers {
		server := control.Server{ID: string(it.ID), Address: string(it.Address), Voter: it.Suffrage == raft.Voter}
		reply.Servers = append(reply.Servers, server)
	}
	return reply
}

func (s *server) bootstrap(servers []control.Server) error {
	var configuration raft.Configuration
	for _, it := range servers {
		server := raft.Server{ID: raft.ServerID(it.ID), Address: raft.ServerAddress(it.Address)}
		if !it.Voter {
			server.Suffrage = raft.Nonvoter
		}
		configuration.Servers = append(configuration.Servers, server)
	}
	return s.raft.BootstrapCluster(configuration).Error()
}

func (s *server) restore(r control.Request) error {
	state, value := newState(), bytes.Repeat([]byte("r"), r.Bytes)
	for n := range r.Count {
		state.values[fmt.Sprint("restored/", n)] = value
	}
	from, to := io.Pipe()
	defer from.Close()
	go func() { to.CloseWithError(state.write(to)) }()
	return s.raft.Restore(&raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: r.Index, Size: state.size()}, from, 0)
}

// entries reads from the top down, and ends at a gap. Below an installed snapshot raft-boltdb keeps entries that were never committed.
func (s *server) entries(last uint64, count int) (entries []control.Entry, err error) {
	for index := last; len(entries) < count; index-- {
		var it raft.Log
		if err := s.log.GetLog(index, &it); errors.Is(err, raft.ErrLogNotFound) {
			break
		} else if err != nil {
			return nil, err
		}
		entries = append(entries, control.Entry{
			Index: it.Index, Term: it.Term, Kind: uint8(it.Type),
			Data: hex.EncodeToString(it.Data), Extensions: hex.EncodeToString(it.Extensions),
			Seconds: it.AppendedAt.Unix(), Nanos: it.AppendedAt.Nanosecond(),
		})
	}
	slices.Reverse(entries)
	return entries, nil
}
