package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"

	"proconsul.test/interop/peer"
)

// The defaults of a Consul client agent.
const (
	dialTimeout      = 10 * time.Second
	callTimeout      = 60 * time.Second
	holdTimeout      = 7 * time.Second
	jitterFraction   = 16
	keepalive        = 30 * time.Second
	keepaliveTimeout = 10 * time.Second
	sessionIdleMax   = 127 * time.Second
)

// stagger returns a random part of a duration.
func stagger(d time.Duration) time.Duration { return rand.N(max(d, 1)) }

// sleep returns false if the context ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// repeat runs a job after `first`, and again after each pause that the job returns. No goroutine waits in between.
func repeat(ctx context.Context, first time.Duration, job func() time.Duration) {
	time.AfterFunc(first, func() {
		if ctx.Err() == nil {
			repeat(ctx, job(), job)
		}
	})
}

// network is what all clients of one process share.
type network struct {
	servers     []string
	tls         *tls.Config
	pingTimeout time.Duration
	// received counts bytes from the servers, below TLS.
	received, calls, dials atomic.Int64
	// settled is set once the agents have connected for the first time.
	settled atomic.Bool

	mu     sync.Mutex
	errors map[string]int
}

func newNetwork(servers []string, certs peer.Certs, pingTimeout time.Duration) (*network, error) {
	config, err := certs.Client("client")
	if err != nil {
		return nil, err
	}
	// Verifying the chain would cost only the load. X25519 is what Consul's agents offer first.
	config.InsecureSkipVerify, config.CurvePreferences = true, []tls.CurveID{tls.X25519}
	return &network{servers: servers, tls: config, pingTimeout: pingTimeout, errors: map[string]int{}}, nil
}

// firstKeepalive returns the time from a dial to its first ping. The connections of the set-up stand for connections of any age;
// otherwise their pings would come in bursts.
func (n *network) firstKeepalive() time.Duration {
	if n.settled.Load() {
		return keepalive
	}
	return stagger(keepalive)
}

// errorKinds groups errors by a part of their text.
var errorKinds = [][2]string{
	{"No cluster leader", "no leader"}, {"leadership lost", "leadership lost"}, {"not the leader", "leadership lost"},
	{"connection refused", "connection refused"}, {"deadline", "time-out"}, {"timeout", "time-out"}, {"timed out", "time-out"},
	{"EOF", "connection lost"}, {"reset", "connection lost"}, {"broken pipe", "connection lost"}, {"closed", "connection lost"},
	{"session shutdown", "connection lost"}, {"error getting client", "forwarding failed"},
}

// errorKindsMax limits the distinct texts that are kept.
const errorKindsMax = 12

func (n *network) count(err error) {
	kind := err.Error()
	if i := slices.IndexFunc(errorKinds, func(k [2]string) bool { return strings.Contains(kind, k[0]) }); i >= 0 {
		kind = errorKinds[i][1]
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.errors[kind] == 0 && len(n.errors) >= errorKindsMax {
		kind = "other"
	}
	n.errors[kind]++
}

// drain adds what was counted since the last call.
func (n *network) drain(into *counters) {
	n.mu.Lock()
	defer n.mu.Unlock()
	into.add(counters{Received: n.received.Swap(0), Calls: n.calls.Swap(0), Dials: n.dials.Swap(0), Errors: n.errors})
	clear(n.errors)
}

type countedConn struct {
	net.Conn
	received *atomic.Int64
	release  func() bool
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(int64(n))
	return n, err
}

func (c *countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// dial opens a connection of one type in TLS. The connection closes when the context ends.
func (n *network) dial(ctx context.Context, from *net.TCPAddr, server int, kind byte) (net.Conn, error) {
	raw, err := (&net.Dialer{LocalAddr: from, Timeout: dialTimeout, KeepAlive: -1}).DialContext(ctx, "tcp", n.servers[server])
	if err != nil {
		return nil, err
	}
	n.dials.Add(1)
	counted := &countedConn{raw, &n.received, context.AfterFunc(ctx, func() { raw.Close() })}
	conn := tls.Client(counted, n.tls)
	raw.SetDeadline(time.Now().Add(callTimeout))
	if _, err = raw.Write([]byte{peer.ByteTLS}); err == nil {
		_, err = conn.Write([]byte{kind})
	}
	if err != nil {
		counted.Close()
		return nil, err
	}
	raw.SetDeadline(time.Time{})
	return conn, nil
}

// pool is one client's yamux sessions, at most one to each server. Calls go to the first server of its order.
type pool struct {
	*network
	ctx   context.Context
	from  *net.TCPAddr
	links [serverCount]struct {
		sync.Mutex
		session *session
	}

	orderMu sync.Mutex
	order   []int
}

func newPool(ctx context.Context, n *network, from *net.TCPAddr, first int) *pool {
	return &pool{network: n, ctx: ctx, from: from, order: serverOrder(first)}
}

// serverOrder returns the servers in a random order that starts with `first`.
func serverOrder(first int) []int {
	order := rand.Perm(serverCount)
	i := slices.Index(order, first)
	order[0], order[i] = order[i], order[0]
	return order
}

type session struct {
	*yamux.Session
	mu       sync.Mutex
	idle     []*yamux.Stream
	inFlight int
	lastUsed time.Time
	seq      uint64
}

func (p *pool) session(server int) (*session, error) {
	link := &p.links[server]
	link.Lock()
	defer link.Unlock()
	if link.session != nil && !link.session.IsClosed() {
		return link.session, nil
	}
	conn, err := p.dial(p.ctx, p.from, server, peer.ByteYamux)
	if err != nil {
		return nil, err
	}
	// yamux's own keepalive cannot start at another time than a whole period after the dial.
	opened, err := peer.NewSession(conn, func(c *yamux.Config) { c.EnableKeepAlive, c.ConnectionWriteTimeout = false, p.pingTimeout })
	if err != nil {
		return nil, err
	}
	s := &session{Session: opened.Session, lastUsed: time.Now()}
	link.session = s
	ctx, cancel := context.WithCancel(p.ctx)
	repeat(ctx, p.firstKeepalive(), func() time.Duration {
		if !s.keepAlive() {
			s.Close()
			cancel()
		}
		return keepalive
	})
	return s, nil
}

// keepAlive pings the server, and returns false if the session is dead or has been idle for too long.
func (s *session) keepAlive() bool {
	s.mu.Lock()
	unused := s.inFlight == 0 && time.Since(s.lastUsed) > sessionIdleMax
	s.mu.Unlock()
	if unused {
		return false
	}
	_, err := s.Ping()
	return err == nil
}

// request is one RPC.
type request struct {
	method string
	args   any
	// A write is not retried after a lost connection.
	isWrite bool
	// wait is how long a blocking query may block.
	wait time.Duration
	// inFlight, if set, is called with true when an attempt has a session, and with false when an attempt has failed.
	inFlight func(bool)
}

func (s *session) call(r request) (body packed, err error) {
	var stream *yamux.Stream
	s.mu.Lock()
	if n := len(s.idle); n > 0 {
		stream, s.idle = s.idle[n-1], s.idle[:n-1]
	}
	s.inFlight++
	s.seq++
	seq := s.seq
	s.mu.Unlock()
	if stream == nil {
		stream, err = s.OpenStream()
	}
	if err == nil {
		if body, err = exchange(stream, seq, r); err != nil {
			stream.Close()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
	s.lastUsed = time.Now()
	if err == nil {
		stream.Shrink()
		s.idle = append(s.idle, stream)
	}
	return body, err
}

func exchange(stream *yamux.Stream, seq uint64, r request) (packed, error) {
	timeout := callTimeout
	if r.wait > 0 {
		timeout = r.wait + r.wait/jitterFraction + holdTimeout
	}
	stream.SetReadDeadline(time.Now().Add(timeout))
	if _, err := stream.Write(peer.Request(seq, r.method, r.args)); err != nil {
		return nil, err
	}
	var walker peer.Walker
	walker.Await(2)
	var response []byte
	for done := false; !done; {
		response = slices.Grow(response, max(1024, len(response)))
		free := response[len(response):cap(response)]
		n, err := stream.Read(free)
		if err != nil {
			return nil, err
		}
		_, done = walker.Feed(free[:n])
		response = response[:len(response)+n]
	}
	header, body := next(response)
	if text := header.field("Error").content(); len(text) > 0 {
		return nil, errors.New(string(text))
	}
	if got := header.field("Seq").number(); got != seq {
		return nil, fmt.Errorf("a response to request %d instead of %d", got, seq)
	}
	return body, nil
}

// callServer makes one attempt.
func (p *pool) callServer(server int, r request) (packed, error) {
	p.calls.Add(1)
	s, err := p.session(server)
	if err != nil {
		return nil, err
	}
	if r.inFlight == nil {
		return s.call(r)
	}
	r.inFlight(true)
	body, err := s.call(r)
	if err != nil && p.ctx.Err() == nil {
		r.inFlight(false)
	}
	return body, err
}

// call follows Consul's client: any error moves the server to the end of the order, and the call is retried with growing pauses
// if there was no leader, or if it is a read and lost its connection. Every failed attempt is counted.
func (p *pool) call(r request) (packed, error) {
	begun, pause := time.Now(), time.Duration(0)
	for pauseMax := holdTimeout / jitterFraction; ; pauseMax *= 2 {
		p.orderMu.Lock()
		server := p.order[0]
		p.orderMu.Unlock()
		body, err := p.callServer(server, r)
		if err == nil || p.ctx.Err() != nil {
			return body, err
		}
		p.count(err)
		p.orderMu.Lock()
		if p.order[0] == server {
			p.order = append(p.order[1:], server)
		}
		p.orderMu.Unlock()
		retryable := strings.Contains(err.Error(), "No cluster leader") || !r.isWrite && isEOF(err)
		if !retryable || time.Since(begun) > holdTimeout+r.wait {
			return nil, err
		}
		if pause += stagger(pauseMax - pause); !sleep(p.ctx, pause) {
			return nil, err
		}
	}
}

func isEOF(err error) bool {
	text := err.Error()
	return strings.HasSuffix(text, io.EOF.Error()) ||
		strings.Contains(text, yamux.ErrStreamClosed.Error()) || strings.Contains(text, yamux.ErrSessionShutdown.Error())
}

// rebalance shuffles the servers, and starts the new order with the first server that responds to a ping.
func (p *pool) rebalance(shuffled []int) {
	for _, server := range shuffled {
		_, err := p.callServer(server, request{method: "Status.Ping", args: peer.Empty{}})
		if err == nil {
			p.orderMu.Lock()
			defer p.orderMu.Unlock()
			p.order = serverOrder(server)
			return
		}
		if p.ctx.Err() == nil {
			p.count(err)
		}
	}
}
