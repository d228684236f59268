package main

import (
	"errors"
	"io"
	"net"
	"reflect"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul-net-rpc/go-msgpack/codec"
	msgpackrpc "github.com/hashicorp/consul-net-rpc/net-rpc-msgpackrpc"
	"github.com/hashicorp/consul-net-rpc/net/rpc"
	"github.com/hashicorp/yamux"
)

// server is one Consul server port with one yamux session, opened when first needed and again when it broke.
type server struct {
	addr     string
	inFlight atomic.Int64
	gone     atomic.Bool

	mu   sync.Mutex
	sess *yamux.Session
}

var handle = func() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{RawToString: true}
	h.MapType = reflect.TypeOf(map[string]any{})
	return h
}()

type notSent struct{ error }

func (s *server) session() (*yamux.Session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sess != nil && !s.sess.IsClosed() {
		return s.sess, nil
	}
	c, err := net.DialTimeout("tcp", s.addr, time.Second)
	if err != nil {
		return nil, err
	}
	if _, err := c.Write([]byte{4}); err != nil {
		return nil, err
	}
	cfg := yamux.DefaultConfig()
	cfg.LogOutput = io.Discard
	s.sess, err = yamux.Client(c, cfg)
	return s.sess, err
}

func (s *server) stream(timeout time.Duration) (*yamux.Stream, error) {
	sess, err := s.session()
	if err != nil {
		return nil, notSent{err}
	}
	st, err := sess.OpenStream()
	if err != nil {
		return nil, notSent{err}
	}
	st.SetDeadline(time.Now().Add(timeout))
	return st, nil
}

func (s *server) call(method string, args, reply any, timeout time.Duration) error {
	s.inFlight.Add(1)
	defer s.inFlight.Add(-1)
	st, err := s.stream(timeout)
	if err != nil {
		return err
	}
	defer st.Close()
	return msgpackrpc.CallWithCodec(msgpackrpc.NewCodecFromHandle(true, true, st, handle), method, args, reply)
}

// The outcomes of a write, as far as its caller can know them.
const (
	done    = "ok"      // acknowledged
	no      = "no"      // the CAS condition did not hold, so nothing was written
	refused = "refused" // an error that guarantees that nothing was written
	maybe   = "maybe"   // any other error, or a timeout: the write may be applied, even later
)

// notWritten matches the errors that a server returns before it proposes a write: no leader is known, or none is reached.
var notWritten = regexp.MustCompile("No cluster leader|node is not the leader|leader not found in server lookup|failed to get conn")

func outcome(err error) string {
	var local notSent
	var remote rpc.ServerError
	switch {
	case err == nil:
		return done
	case errors.As(err, &local):
		return refused
	case errors.As(err, &remote) && notWritten.MatchString(err.Error()):
		return refused
	}
	return maybe
}

type dirEnt struct {
	LockIndex   uint64
	Key         string
	Flags       uint64
	Value       []byte
	Session     string
	CreateIndex uint64
	ModifyIndex uint64
}

type kvWrite struct {
	Datacenter string
	Op         string
	DirEnt     dirEnt
}

type kvRead struct {
	Datacenter        string
	Key               string
	AllowStale        bool
	RequireConsistent bool
}

type dirEnts struct {
	Entries []dirEnt
	Index   uint64
}

type txnKV struct {
	Verb   string
	DirEnt dirEnt
}

type txnOp struct{ KV *txnKV }

type txnWrite struct {
	Datacenter string
	Ops        []txnOp
}

type txnReply struct {
	Results []struct{ KV *dirEnt }
	Errors  []struct {
		OpIndex int
		What    string
	}
}

const dc = "dc1"

func (s *server) write(verb, key, val string, index uint64, timeout time.Duration) (bool, error) {
	var ok bool
	err := s.call("KVS.Apply", &kvWrite{dc, verb, dirEnt{Key: key, Value: []byte(val), ModifyIndex: index}}, &ok, timeout)
	return ok, err
}

func (s *server) get(key, mode string, timeout time.Duration) (val string, index uint64, err error) {
	var r dirEnts
	err = s.call("KVS.Get", &kvRead{dc, key, mode == "stale", mode == "consistent"}, &r, timeout)
	if err == nil && len(r.Entries) > 0 {
		val, index = string(r.Entries[0].Value), r.Entries[0].ModifyIndex
	}
	return val, index, err
}
