package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"proconsul.test/interop/peer"
)

// heavyValue is as large as a key's value may be over HTTP, about.
const heavyValue = 500 << 10

// heavyKeys hold 8 MB together.
const heavyKeys = 16

// heavyTree is where the values of this file are.
const heavyTree = "bench/heavy/"

// heavySession is one session of HashiCorp's yamux.
func heavySession(o options) (*peer.Session, error) {
	c, err := o.dialOnce(peer.ByteYamux, nil)
	if err != nil {
		return nil, err
	}
	return peer.NewSession(c, nil)
}

// largeWrites times so many writes of 500 KB that are made at once, each on a stream of its own: the median of five times.
func largeWrites(o options, r *result) error {
	const times = 5
	s, err := heavySession(o)
	if err != nil {
		return err
	}
	defer s.Close()
	r.Units = o.units
	var took []float64
	value := make([]byte, heavyValue)
	window := open(0, o.pid)
	for range times {
		started := time.Now()
		if err := atOnce(o.units, func(i int) error {
			return s.Call("KVS.Apply", peer.Put(fmt.Sprint(heavyTree, i), value), nil)
		}); err != nil {
			return err
		}
		took = append(took, float64(time.Since(started).Microseconds())/1e3)
	}
	window.close(int64(times*o.units), r)
	r.AllMs = middle(took)
	return emptyTree(o)
}

// patience is how long the callers of unread and its pings may take together.
const patience = time.Minute

// unread lets so many callers ask for 8 MB and close their streams without reading, as Consul's pool does after a timeout. A second
// later it times pings on the same session.
func unread(o options, r *result) error {
	s, err := heavySession(o)
	if err != nil {
		return err
	}
	defer s.Close()
	r.Units = o.units
	timer := time.AfterFunc(patience, func() { s.Close() })
	if err := pingBesideUnread(s, o.units, r); err != nil {
		if !timer.Stop() {
			return fmt.Errorf("the server left the session without an answer for %v", patience)
		}
		return err
	}
	timer.Stop()
	return emptyTree(o)
}

func pingBesideUnread(s *peer.Session, callers int, r *result) error {
	const pings = 101
	for i := range heavyKeys {
		if err := s.Call("KVS.Apply", peer.Put(fmt.Sprint(heavyTree, i), make([]byte, heavyValue)), nil); err != nil {
			return err
		}
	}
	for range callers {
		c, err := s.OpenCaller()
		if err != nil {
			return err
		}
		if err := c.Send("KVS.List", peer.Get(heavyTree, 0, 0)); err != nil {
			return err
		}
		c.Close()
	}
	time.Sleep(time.Second)
	var took []float64
	for range pings {
		started := time.Now()
		if err := s.Call("Status.Ping", peer.Empty{}, nil); err != nil {
			return err
		}
		took = append(took, float64(time.Since(started).Nanoseconds())/1e3)
	}
	r.MaxUs = slices.Max(took)
	r.P50us = middle(took)
	return nil
}

// atOnce runs n calls side by side and returns their errors.
func atOnce(n int, call func(i int) error) error {
	ended := make(chan error, n)
	for i := range n {
		go func() { ended <- call(i) }()
	}
	var errs []error
	for range n {
		errs = append(errs, <-ended)
	}
	return errors.Join(errs...)
}

func middle(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

// emptyTree deletes what the scenarios of this file wrote.
func emptyTree(o options) error {
	w, err := writer(o)
	if err != nil {
		return err
	}
	defer w.Close()
	return deleteTree(w, heavyTree)
}
