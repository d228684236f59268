package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
)

const (
	method    = "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources"
	clusters  = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
	endpoints = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
	listeners = "type.googleapis.com/envoy.config.listener.v3.Listener"
	secrets   = "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret"
	// Source of the intention, by which a proxy recognizes the changed listener.
	marker = "denied-source"
)

// A proxy subscribes as Envoy does and acknowledges every response. It reads only the names of resources, and their
// certificates: Consul 1.21 sends these inside clusters and listeners, and proconsul as secrets.
type proxy struct {
	number, upstreams int
	progress          *progress
}

// address returns the loopback address of a proxy. Each has its own, because servers limit the connections of one address.
func address(number int) net.IP {
	return net.IPv4(127, 1, byte(number/250), byte(1+number%250))
}

func (p proxy) run(ctx context.Context, server string) {
	if err := p.follow(ctx, server); ctx.Err() == nil {
		err = fmt.Errorf("proxy %d: %w", p.number, err)
		p.progress.failure.Store(&err)
	}
}

func (p proxy) follow(ctx context.Context, server string) error {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: address(p.number)}}
	conn, err := grpc.NewClient("passthrough:///"+server,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithReadBufferSize(4096), grpc.WithWriteBufferSize(4096),
		grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", to) }))
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, grpc.ForceCodec(raw{}), grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	// A failed send also fails the next receive, which has the status.
	send := func(fields ...[]byte) { _ = stream.SendMsg(bytes.Join(fields, nil)) }
	send(field(1, p.node()), field(2, []byte(clusters)))

	held := map[string]map[string]bool{clusters: {}, endpoints: {}, listeners: {}, secrets: {}}
	// The secrets that it has subscribed to, and the leaf in each resource that has one, with the first that it got.
	wanted, leaves, firstLeaf := map[string]bool{}, map[string]string{}, ""
	var wantsListeners, isConfigured, isUpdated, isRenewed bool
	for {
		var response []byte
		if err := stream.RecvMsg(&response); err != nil {
			return err
		}
		p.progress.responses.Add(1)
		kind := string(values(response, 4)[0])
		var subscribe, subscribeSecrets []byte
		for _, resource := range values(response, 2) {
			name := values(resource, 3)[0]
			if kind == clusters && !held[kind][string(name)] && string(name) != "local_app" {
				subscribe = append(subscribe, field(3, name)...)
			}
			held[kind][string(name)] = true
			leaf, references := certificates(kind, first(resource, 2, 2))
			if leaf != nil {
				leaves[string(name)] = string(leaf)
				firstLeaf = cmp.Or(firstLeaf, string(leaf))
			}
			for _, secret := range references {
				if !wanted[string(secret)] {
					wanted[string(secret)] = true
					subscribeSecrets = append(subscribeSecrets, field(3, secret)...)
				}
			}
		}
		if subscribeSecrets != nil {
			send(field(2, []byte(secrets)), subscribeSecrets)
		}
		if subscribe != nil {
			send(field(2, []byte(endpoints)), subscribe)
		}
		send(field(2, []byte(kind)), field(6, values(response, 5)[0]))
		if !wantsListeners {
			wantsListeners = true
			send(field(2, []byte(listeners)))
		}
		if !isConfigured && len(held[endpoints]) == p.upstreams && len(held[listeners]) == p.upstreams+1 && len(held[secrets]) == len(wanted) {
			isConfigured = true
			p.progress.configured.reach()
		}
		if !isUpdated && kind == listeners && bytes.Contains(response, []byte(marker)) {
			isUpdated = true
			p.progress.updated.reach()
		}
		if !isRenewed && isConfigured && !slices.Contains(slices.Collect(maps.Values(leaves)), firstLeaf) {
			isRenewed = true
			p.progress.renewed.reach()
		}
	}
}

// certificates returns the leaf that a resource contains, and the names of the secrets that it refers to.
func certificates(kind string, message []byte) (leaf []byte, references [][]byte) {
	var socket []byte
	switch kind {
	case secrets:
		// tls_certificate, certificate_chain, inline_string
		return first(message, 2, 1, 3), nil
	case clusters:
		socket = first(message, 24)
	case listeners:
		// The transport socket of the first filter chain.
		socket = first(message, 3, 6)
	}
	// typed_config, its value, common_tls_context
	common := first(socket, 3, 2, 1)
	// The names in tls_certificate_sds_secret_configs, validation_context_sds_secret_config and combined_validation_context.
	for _, name := range [][]byte{first(common, 6, 1), first(common, 7, 1), first(common, 8, 2, 1)} {
		if name != nil {
			references = append(references, name)
		}
	}
	// tls_certificates, certificate_chain, inline_string
	return first(common, 2, 1, 3), references
}

// first returns the first value at a path of string or message fields, or nil if there is none.
func first(message []byte, path ...protowire.Number) []byte {
	for _, number := range path {
		found := values(message, number)
		if len(found) == 0 {
			return nil
		}
		message = found[0]
	}
	return message
}

// node encodes Envoy's description of itself: the ID, the metadata `node_name`, and version 1.34.1.
func (p proxy) node() []byte {
	name := append(field(1, []byte("node_name")), field(2, field(3, fmt.Append(nil, "n", p.number)))...)
	version := []byte{1 << 3, 1, 2 << 3, 34, 3 << 3, 1}
	return bytes.Join([][]byte{field(1, []byte("sidecar")), field(3, field(1, name)), field(6, []byte("envoy")), field(8, field(1, version))}, nil)
}

// field encodes a string or message field.
func field(number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

// values returns the values of a string or message field.
func values(message []byte, number protowire.Number) (found [][]byte) {
	for len(message) > 0 {
		own, _, size := protowire.ConsumeField(message)
		if own == number {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tag:])
			found = append(found, value)
		}
		message = message[size:]
	}
	return found
}

// raw is a codec for messages that are encoded already.
type raw struct{}

func (raw) Name() string                        { return "proto" }
func (raw) Marshal(message any) ([]byte, error) { return message.([]byte), nil }
func (raw) Unmarshal(data []byte, into any) error {
	*into.(*[]byte) = data
	return nil
}
