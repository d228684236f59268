package main

import (
	"context"
	"net"
	"sync"

	"github.com/hashicorp/consul/proto-public/pbdataplane"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"

	"proconsul.test/interop/peer"
)

// Ways of -grpc-by.
const (
	grpcByPort = "port"
	grpcByByte = "byte"
)

// grpcScenarios are those that speak gRPC to -addr: what each worker prepares on a channel, and then repeats.
var grpcScenarios = map[string]func(*grpc.ClientConn) (func() error, error){
	// Only on the external port.
	"grpc-features": unary(func(ctx context.Context, c *grpc.ClientConn) error {
		_, err := pbdataplane.NewDataplaneServiceClient(c).GetSupportedDataplaneFeatures(ctx, &pbdataplane.GetSupportedDataplaneFeaturesRequest{})
		return err
	}),
}

// unary repeats a call.
func unary(call func(context.Context, *grpc.ClientConn) error) func(*grpc.ClientConn) (func() error, error) {
	return func(c *grpc.ClientConn) (func() error, error) {
		return func() error {
			ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
			defer cancel()
			return call(ctx, c)
		}, nil
	}
}

// dialGRPC gives a connection on which HTTP/2 may begin.
func (o options) dialGRPC(from *net.TCPAddr) (net.Conn, error) {
	if o.grpcBy == grpcByByte {
		return o.dialOnce(peer.ByteGRPC, from)
	}
	c, err := peer.Connect(o.addr, from)
	if err != nil || o.tls.how == tlsNone {
		return c, err
	}
	d, err := o.dialer()
	if err != nil {
		return nil, err
	}
	config := d.config.Clone()
	config.NextProtos = []string{http2.NextProtoTLS}
	return d.handshake(c, config)
}

// grpcLoop keeps calls in flight on one channel of grpc-go.
func grpcLoop(o options, _ int, st *stats, p *phase) error {
	prepare := grpcScenarios[o.scenario]
	c, err := peer.GRPC(func() (net.Conn, error) { return o.dialGRPC(nil) })
	if err != nil {
		return err
	}
	defer c.Close()
	var mu sync.Mutex
	errs := make(chan error, o.inflight)
	for range o.inflight {
		go func() {
			call, err := prepare(c)
			if err == nil {
				err = repeat(&mu, st, p, call)
			}
			errs <- err
		}()
	}
	var first error // they share a connection, and fail alike
	for range o.inflight {
		if err := <-errs; first == nil {
			first = err
		}
	}
	return first
}

// callHeaders begin a call, in a header block that leaves no state behind.
func callHeaders(path string) []byte {
	var block headerBlock
	enc := hpack.NewEncoder(&block)
	for _, h := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", path}, {":authority", peer.ServerName},
		{"content-type", "application/grpc"}, {"te", "trailers"},
	} {
		enc.WriteField(hpack.HeaderField{Name: h[0], Value: h[1], Sensitive: true})
	}
	return block
}

type headerBlock []byte

func (b *headerBlock) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	return len(p), nil
}
