package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/yamux"

	"proconsul.test/interop/peer"
)

// strainChecks are bad peers: the server's memory stays bounded and its other clients notice nothing.
var strainChecks = []check{
	{name: "strain/session-that-never-reads", lone: true, run: neverReads},
	{name: "strain/parked-clients-vanish", lone: true, run: parkedVanish, timeout: 2 * time.Minute},
	{name: "strain/connections-over-the-limit", lone: true, run: connectionsOverTheLimit},
	{name: "strain/silent-connections-hold-nobody", lone: true, run: func(t target) error {
		for i := range 500 {
			c, err := net.DialTCP("tcp", peer.Source(i), mustAddr(t.addr))
			if err != nil {
				return err
			}
			defer c.Close()
		}
		return othersNotice(t, time.Second)
	}},
}

// neverReads asks for much and reads nothing of it.
func neverReads(t target) error {
	other, err := plain(t.addr)
	if err != nil {
		return err
	}
	defer other.Close()
	const key, size = "interop/strain/large", 256 << 10
	if err := put(other, key, bytes.Repeat([]byte("n"), size)); err != nil {
		return err
	}
	before := peer.RSS(t.pid)
	s, gate, err := tapped(t.addr, func(c *yamux.Config) { c.EnableKeepAlive, c.AcceptBacklog = false, 4096 })
	if err != nil {
		return err
	}
	defer s.Close()
	gate.stopped.Store(true)
	// Every stream may fill its own window: this many windows are what the server could be made to hold.
	const streams = 1000
	sent := make(chan int, 1)
	go func() {
		for i := range streams {
			c, err := s.OpenCaller()
			if err == nil {
				err = c.Send("KVS.Get", peer.Get(key, 0, 0))
			}
			if err != nil {
				sent <- i
				return
			}
		}
		sent <- streams
	}()
	if err := othersNotice(t, 6*time.Second); err != nil {
		return err
	}
	grown := peer.RSS(t.pid) - before
	if t.pid != 0 && grown > t.memoryBound {
		return fmt.Errorf("the server grew by %d KiB for a client that reads nothing", grown>>10)
	}
	return within(promptly, func() error { return s.Close() })
}

// The load of one round of parkedVanish.
const vanishingSessions, queriesPerSession = 10, 500

// memoryReturnTime is a little longer than the interval at which proconsul returns freed memory to the operating system.
// A single sample would count whatever was freed since the last return, also by earlier checks.
const memoryReturnTime = 11 * time.Second

// parkedVanish parks queries, resets their connections, and does it again: what is left behind would add up.
//
// The allocator may keep more pages once, when the load is spread over the threads in a new way. A leak adds as much in every
// batch of rounds, so the check fails if no batch stays within the bound.
func parkedVanish(t target) error {
	const batches, roundsPerBatch, bound = 3, 3, 4 << 20
	writer, err := plain(t.addr)
	if err != nil {
		return err
	}
	defer writer.Close()
	// Only a response shows that the server has accepted the writer's connection, whose descriptor must be counted.
	if err := put(writer, "interop/strain/any", peer.Fresh()); err != nil {
		return err
	}
	idle := peer.Descriptors(t.pid)
	batch := func() error {
		for range roundsPerBatch {
			if err := parkAndVanish(t, writer, idle); err != nil {
				return err
			}
		}
		return nil
	}
	// The server's buffers and allocator see this load before anything is measured.
	if err := batch(); err != nil {
		return err
	}
	if t.pid == 0 {
		return skipped("vanished without harm; the server's process is not known, so its memory was not looked at")
	}
	before := peer.LeastRSS(t.pid, memoryReturnTime, 0)
	var grownKiB []int64
	for range batches {
		if err := batch(); err != nil {
			return err
		}
		after := peer.LeastRSS(t.pid, memoryReturnTime, before+bound)
		if after <= before+bound {
			return nil
		}
		grownKiB, before = append(grownKiB, (after-before)>>10), after
	}
	return fmt.Errorf("each batch of %d vanished queries left more than %d KiB behind: %v KiB",
		vanishingSessions*queriesPerSession*roundsPerBatch, bound>>10, grownKiB)
}

// parkAndVanish is one round of parkedVanish. Afterwards the server may have no more than idle descriptors.
func parkAndVanish(t target, writer *peer.Session, idle int) error {
	if err := put(writer, "interop/strain/any", peer.Fresh()); err != nil {
		return err
	}
	_, index, err := get(writer, "interop/strain/any")
	if err != nil {
		return err
	}
	if err := parallel(vanishingSessions, func(i int) error {
		c, err := peer.Dial(t.addr, peer.ByteYamux, nil)
		if err != nil {
			return err
		}
		defer c.Close()
		s, err := peer.NewSession(c, nil)
		if err != nil {
			return err
		}
		for j := range queriesPerSession {
			if _, err := parkNow(s, fmt.Sprintf("interop/strain/%d/%d", i, j), index, 10*time.Minute); err != nil {
				return err
			}
		}
		// The response shows that the server has read the queries before it, however slow the machine is.
		if err := s.Call("Status.Ping", peer.Empty{}, nil); err != nil {
			return err
		}
		time.Sleep(parkTime)
		return peer.TCP(c).SetLinger(0) // closing now resets
	}); err != nil {
		return err
	}
	if err := eventually(time.Second, func() error {
		if now := peer.Descriptors(t.pid); now > idle {
			return fmt.Errorf("%d descriptors were open, %d are one second after the clients vanished", idle, now)
		}
		return nil
	}); err != nil {
		return err
	}
	return othersNotice(t, 200*time.Millisecond)
}

// connectionsOverTheLimit opens more connections than one address may have: some are refused, others' are not.
func connectionsOverTheLimit(t target) error {
	if t.connLimit == 0 {
		return skipped("the server's limit is not known")
	}
	greedy := &net.TCPAddr{IP: net.IPv4(127, 0, 7, 7)}
	var refused int
	for range t.connLimit + 50 {
		c, err := peer.Dial(t.addr, peer.ByteSingle, greedy)
		if err != nil {
			refused++
			continue
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(promptly))
		if err := peer.NewCaller(c).Call("Status.Ping", peer.Empty{}, nil); err != nil {
			refused++
		}
	}
	if refused != 50 {
		return fmt.Errorf("%d of %d connections were refused, the limit is %d", refused, t.connLimit+50, t.connLimit)
	}
	return othersNotice(t, 200*time.Millisecond)
}

// othersNotice calls from elsewhere for a while: every call must be answered promptly.
func othersNotice(t target, during time.Duration) error {
	return within(during+2*promptly, func() error {
		s, err := plain(t.addr)
		if err != nil {
			return err
		}
		defer s.Close()
		for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			started := time.Now()
			if err := s.Call("Status.Ping", peer.Empty{}, nil); err != nil {
				return fmt.Errorf("another client: %w", err)
			}
			if took := time.Since(started); took > time.Second {
				return fmt.Errorf("another client waited %v for its answer", took)
			}
		}
		return nil
	})
}

func mustAddr(addr string) *net.TCPAddr {
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		panic(errors.Join(errors.New("-addr is no address"), err))
	}
	return a
}
