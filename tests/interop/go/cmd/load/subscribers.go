package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"proconsul.test/interop/counts"
	"proconsul.test/interop/peer"
)

const (
	// subscribedService has one instance, on a node of the same name.
	subscribedService = "bench-subscribed"
	// openingMax is how many subscriptions of a connection may be without a whole snapshot. Their requests are smaller than the
	// flow-control window that a connection begins with.
	openingMax = 256
	// markMax is the size of the largest EndOfSnapshot event: an index and a flag. An event with an instance is larger.
	markMax = 13
	// newSnapshot is the size of a NewSnapshotToFollow event: a flag.
	newSnapshot = 2
	// formerIndex is the one that subscribers have from before a restart. No server in a load comes so far.
	formerIndex = 1 << 40
)

// audience is all subscriptions.
type audience struct {
	// missing counts those that do not have the snapshot or the event yet.
	missing atomic.Int64
	// last gets the time at which the last of them has it.
	last chan time.Time
	// failed gets the errors of connections.
	failed chan error
}

// subscribers subscribes to the health of one service, by type byte 8 of the server port. Then the service's check changes again and
// again, each time after every subscriber has the event. With -returning they come with an index of before a restart, and the load
// ends when all have the state.
func subscribers(o options, r *result) error {
	conns := o.conns
	if o.own {
		conns = o.units
	}
	r.Conns, r.Units = conns, o.units
	w, err := writer(o)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := w.Call("Catalog.Register", subscribed("passing"), nil); err != nil {
		return err
	}
	defer w.Call("Catalog.Deregister", peer.DeregisterRequest{Datacenter: peer.Datacenter, Node: subscribedService}, nil)

	a := &audience{last: make(chan time.Time, 1), failed: make(chan error, conns)}
	a.missing.Store(int64(o.units))
	request := peer.SubscribeRequest(peer.TopicHealth, subscribedService, 0)
	if o.returning {
		request = peer.SubscribeRequest(peer.TopicHealth, subscribedService, formerIndex)
	}
	before, cpu, begun := settled(o.pid, 0), peer.CPU(o.pid), time.Now()
	open := make([]net.Conn, conns)
	defer func() {
		for _, c := range open {
			if c != nil {
				c.Close()
			}
		}
	}()
	err = sharedOut(conns, func(i int) error {
		share, buffer, from := o.units/conns, 64<<10, (*net.TCPAddr)(nil)
		if i < o.units%conns {
			share++
		}
		if o.own {
			buffer, from = 4<<10, peer.Source(i)
		}
		c, err := o.dialOnce(peer.ByteGRPC, from)
		if err != nil {
			return err
		}
		open[i] = c
		s := &subscriptions{Framer: http2.NewFramer(c, bufio.NewReaderSize(c, buffer)), request: request, wanted: share, audience: a}
		go func() { a.failed <- s.run(c) }()
		return nil
	})
	if err != nil {
		return err
	}
	at, err := a.wait()
	if err != nil {
		return err
	}
	if o.returning {
		r.StateMs, r.PeakMB = milliseconds(at.Sub(begun)), float64(peer.PeakRSS(o.pid))/(1<<20)
		r.StateCPU = float64((peer.CPU(o.pid) - cpu).Microseconds()) / float64(o.units)
		return nil
	}
	r.RSSUnit = float64(settled(o.pid, o.settle)-before) / float64(o.units)
	return a.measure(o, w, r)
}

// measure changes the check for as long as the load lasts.
func (a *audience) measure(o options, w *peer.Caller, r *result) error {
	var took []time.Duration
	endCount, cpu, begun := counts.Begin(o.pid), peer.CPU(o.pid), time.Now()
	for time.Since(begun) < o.duration {
		status := []string{"critical", "passing"}[len(took)%2]
		a.missing.Store(int64(o.units))
		written := time.Now()
		if err := w.Call("Catalog.Register", subscribed(status), nil); err != nil {
			return err
		}
		at, err := a.wait()
		if err != nil {
			return err
		}
		took = append(took, at.Sub(written))
	}
	used := peer.CPU(o.pid) - cpu
	r.Counts = endCount().Per(float64(len(took) * o.units))
	time.Sleep(100 * time.Millisecond)
	if more := a.missing.Load(); more != 0 {
		return fmt.Errorf("%d events came that no write explains", -more)
	}
	slices.Sort(took)
	r.Changes, r.LastMs = len(took), milliseconds(took[len(took)/2])
	r.EventCPU = float64(used.Microseconds()) / float64(len(took)*o.units)
	return nil
}

// wait waits until every subscriber has what is missing.
func (a *audience) wait() (time.Time, error) {
	select {
	case at := <-a.last:
		return at, nil
	case err := <-a.failed:
		return time.Time{}, err
	case <-time.After(answerLimit):
		return time.Time{}, fmt.Errorf("%d subscribers have nothing after %v", a.missing.Load(), answerLimit)
	}
}

func (a *audience) arrived() {
	if a.missing.Add(-1) == 0 {
		a.last <- time.Now()
	}
}

// subscribed is the service's instance, with a check in the given state.
func subscribed(status string) peer.RegisterRequest {
	return peer.RegisterRequest{
		Datacenter: peer.Datacenter, Node: subscribedService, Address: "10.77.1.1",
		Service: &peer.NodeService{
			ID: subscribedService, Service: subscribedService, Tags: []string{"primary", "v1"}, Port: 8000,
			Meta: map[string]string{"version": "1"}, Weights: &peer.Weights{Passing: 1, Warning: 1},
		},
		Checks: []*peer.HealthCheck{{
			Node: subscribedService, CheckID: "service", Name: "service", Status: status,
			ServiceID: subscribedService, ServiceName: subscribedService,
		}},
	}
}

// subscriptions are those of one connection. Frames are read and messages counted, but no event is decoded.
type subscriptions struct {
	*http2.Framer
	*audience
	request          []byte
	wanted, complete int
	streams          []messages
}

func (s *subscriptions) run(c net.Conn) error {
	s.SetReuseFrames()
	if _, err := c.Write([]byte(http2.ClientPreface)); err != nil {
		return err
	}
	const windowMax = 1<<31 - 1
	err := errors.Join(
		s.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: windowMax}),
		s.WriteWindowUpdate(0, windowMax-65535),
	)
	headers := callHeaders(peer.SubscribePath)
	data := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(s.request))), s.request...)
	for unread := 0; err == nil; {
		for len(s.streams) < min(s.wanted, s.complete+openingMax) && err == nil {
			id := uint32(len(s.streams))*2 + 1
			s.streams = append(s.streams, messages{})
			err = errors.Join(
				s.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: headers, EndHeaders: true}),
				s.WriteData(id, true, data),
			)
		}
		if err == nil {
			err = s.turn(&unread)
		}
	}
	return err
}

// turn reads one frame.
func (s *subscriptions) turn(unread *int) error {
	f, err := s.ReadFrame()
	if err != nil {
		return err
	}
	switch f := f.(type) {
	case *http2.SettingsFrame:
		if !f.IsAck() {
			return s.WriteSettingsAck()
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			return s.WritePing(true, f.Data)
		}
	case *http2.DataFrame:
		if i := int(f.StreamID / 2); i < len(s.streams) {
			s.streams[i].read(f.Data(), s)
		}
		if *unread += int(f.Length); *unread > 1<<28 {
			err = s.WriteWindowUpdate(0, uint32(*unread))
			*unread = 0
		}
		return err
	case *http2.HeadersFrame:
		if f.StreamEnded() {
			return errors.New("the server closed a subscription")
		}
	case *http2.RSTStreamFrame, *http2.GoAwayFrame:
		return errors.New("the server ended it: " + f.Header().String())
	}
	return nil
}

// messages is the position in the messages of one subscription.
type messages struct {
	prefix   [5]byte
	prefixed int
	missing  uint32
	complete bool
}

func (m *messages) read(data []byte, s *subscriptions) {
	for len(data) > 0 {
		if m.prefixed < len(m.prefix) {
			n := copy(m.prefix[m.prefixed:], data)
			m.prefixed, data = m.prefixed+n, data[n:]
			m.missing = binary.BigEndian.Uint32(m.prefix[1:])
		} else {
			n := min(uint32(len(data)), m.missing)
			m.missing, data = m.missing-n, data[n:]
		}
		if m.prefixed < len(m.prefix) || m.missing > 0 {
			continue
		}
		m.prefixed = 0
		if size := binary.BigEndian.Uint32(m.prefix[1:]); m.complete {
			s.arrived()
		} else if size > newSnapshot && size <= markMax {
			m.complete = true
			s.complete++
			s.arrived()
		}
	}
}
