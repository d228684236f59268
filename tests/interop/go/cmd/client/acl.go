package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/consul/proto-public/pbdataplane"
	grpcmeta "google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"

	"proconsul.test/interop/peer"
)

// aclChecks need a server with ACLs on and the default policy deny.
var aclChecks = []check{
	{name: "acl/net-rpc", run: withToken(`key_prefix "own/" { policy = "read" }`, tokenOnNetRPC)},
	{name: "acl/grpc-port", run: withToken("", tokenOnGRPCPort)},
	{name: "acl/subscription", run: withToken(`service "consul" { policy = "read" } node_prefix "" { policy = "read" }`, tokenOnSubscription)},
}

type fields = map[string]any

// holder has a token of its own.
type holder struct {
	target
	session *peer.Session
	token   struct{ AccessorID, SecretID string }
}

func (h *holder) call(token, method, field string, value, reply any) error {
	return h.session.Call(method, fields{"Datacenter": peer.Datacenter, "Token": token, field: value}, reply)
}

func (h *holder) revoke() error {
	return h.call(h.management, "ACL.TokenDelete", "TokenID", h.token.AccessorID, nil)
}

// withToken runs a check with a new token that has these rules.
func withToken(rules string, run func(*holder) error) func(target) error {
	return func(t target) error {
		session, err := peer.DialSession(t.addr, nil)
		if err != nil {
			return err
		}
		defer session.Close()
		h, name := &holder{target: t, session: session}, fmt.Sprintf("interop-%d-%d", len(rules), time.Now().UnixNano())
		if err := errors.Join(
			h.call(t.management, "ACL.PolicySet", "Policy", fields{"Name": name, "Rules": rules}, nil),
			h.call(t.management, "ACL.TokenSet", "ACLToken", fields{"Policies": []fields{{"Name": name}}}, &h.token),
		); err != nil {
			return err
		}
		return run(h)
	}
}

func tokenOnNetRPC(h *holder) error {
	get := func(token, key string) error { return h.call(token, "KVS.Get", "Key", key, nil) }
	return errors.Join(
		get(h.token.SecretID, "own/a"),
		refusedWith(h.token.AccessorID+"' lacks permission 'key:read'", get(h.token.SecretID, "other")),
		refusedWith("anonymous token lacks permission", get("", "own/a")),
		h.revoke(),
		refusedWith("ACL not found", get(h.token.SecretID, "own/a")),
	)
}

func tokenOnGRPCPort(h *holder) error {
	conn, err := peer.GRPC(func() (net.Conn, error) { return peer.Connect(h.grpcAddr, nil) })
	if err != nil {
		return err
	}
	defer conn.Close()
	ask := func(token string) error {
		ctx := grpcmeta.AppendToOutgoingContext(context.Background(), "x-consul-token", token)
		_, err := pbdataplane.NewDataplaneServiceClient(conn).GetSupportedDataplaneFeatures(ctx, &pbdataplane.GetSupportedDataplaneFeaturesRequest{})
		return err
	}
	return errors.Join(
		ask(h.token.SecretID),
		refusedWith("Unauthenticated", ask("")),
		h.revoke(),
		refusedWith("Unauthenticated desc = ACL not found", ask(h.token.SecretID)),
	)
}

// tokenOnSubscription sees the server's own service only with the token, and until that is deleted.
func tokenOnSubscription(h *holder) error {
	conn, err := peer.GRPC(func() (net.Conn, error) { return peer.Dial(h.addr, peer.ByteGRPC, nil) })
	if err != nil {
		return err
	}
	defer conn.Close()
	var events *peer.Subscription
	subscribe := func(token string, wantsInstance bool) (err error) {
		const tokenField, endOfSnapshotField = 3, 2
		request := protowire.AppendTag(peer.SubscribeRequest(peer.TopicHealth, "consul", 0), tokenField, protowire.BytesType)
		if events, err = peer.Subscribe(context.Background(), conn, protowire.AppendString(request, token)); err != nil {
			return err
		}
		first, err := events.Next()
		if err == nil && (first.Number(endOfSnapshotField) == 0) != wantsInstance {
			return fmt.Errorf("an instance is wanted: %t, but the first event is %v", wantsInstance, first)
		}
		return err
	}
	registered := eventually(20*time.Second, func() error { return subscribe(h.management, true) })
	if err := errors.Join(registered, subscribe("", false), subscribe(h.token.SecretID, true), h.revoke()); err != nil {
		return err
	}
	for err == nil {
		_, err = events.Next()
	}
	return refusedWith("ACL not found", err)
}
