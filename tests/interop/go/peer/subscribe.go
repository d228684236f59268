package peer

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
)

// SubscribePath is the method that streams events.
const SubscribePath = "/subscribe.StateChangeSubscription/Subscribe"

// TopicHealth is the topic about the instances of one service.
const TopicHealth = 1

// Message is a protobuf message without its schema: the values of each field in their order.
type Message map[protowire.Number][]Value

// Value is a varint, or the bytes of a text or of a message.
type Value struct {
	Number uint64
	Bytes  []byte
}

// Parse reads a message of varints, texts and messages.
func Parse(b []byte) (Message, error) {
	m := Message{}
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		b = b[n:]
		var v Value
		switch kind {
		case protowire.VarintType:
			v.Number, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			v.Bytes, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		m[field] = append(m[field], v)
		b = b[n:]
	}
	return m, nil
}

// Number gives a field's last varint, or 0.
func (m Message) Number(field protowire.Number) uint64 {
	if all := m[field]; len(all) > 0 {
		return all[len(all)-1].Number
	}
	return 0
}

// Text gives a field's last text, or none.
func (m Message) Text(field protowire.Number) string {
	if all := m[field]; len(all) > 0 {
		return string(all[len(all)-1].Bytes)
	}
	return ""
}

// Within gives the messages in a field.
func (m Message) Within(field protowire.Number) ([]Message, error) {
	var all []Message
	for _, v := range m[field] {
		inner, err := Parse(v.Bytes)
		if err != nil {
			return nil, fmt.Errorf("field %d: %w", field, err)
		}
		all = append(all, inner)
	}
	return all, nil
}

// One gives the message in a field, or an empty one.
func (m Message) One(field protowire.Number) (Message, error) {
	all, err := m.Within(field)
	if err != nil || len(all) == 0 {
		return Message{}, err
	}
	return all[len(all)-1], nil
}

// rawCodec passes encoded messages through.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) ([]byte, error) {
	if b, ok := v.([]byte); ok {
		return b, nil
	}
	return nil, errors.New("not bytes")
}

func (rawCodec) Unmarshal(data []byte, v any) error {
	b, ok := v.(*[]byte)
	if !ok {
		return errors.New("not bytes")
	}
	*b = append([]byte(nil), data...)
	return nil
}

// Subscription is a stream of events.
type Subscription struct{ stream grpc.ClientStream }

// SubscribeRequest encodes the request for what has the name, or without one for the whole topic, behind the given index.
func SubscribeRequest(topic uint64, name string, index uint64) []byte {
	request := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), topic)
	request = protowire.AppendVarint(protowire.AppendTag(request, 4, protowire.VarintType), index)
	request = protowire.AppendString(protowire.AppendTag(request, 5, protowire.BytesType), Datacenter)
	if name == "" {
		return protowire.AppendVarint(protowire.AppendTag(request, 9, protowire.VarintType), 1)
	}
	subject := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), name)
	return protowire.AppendBytes(protowire.AppendTag(request, 10, protowire.BytesType), subject)
}

// WithToken adds an ACL token to a request of SubscribeRequest.
func WithToken(request []byte, token string) []byte {
	return protowire.AppendString(protowire.AppendTag(request, 3, protowire.BytesType), token)
}

// Subscribe makes a request of SubscribeRequest.
func Subscribe(ctx context.Context, c *grpc.ClientConn, request []byte) (*Subscription, error) {
	stream, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, SubscribePath, grpc.ForceCodec(rawCodec{}))
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(request); err != nil {
		return nil, err
	}
	return &Subscription{stream}, stream.CloseSend()
}

// Next waits for an event.
func (s *Subscription) Next() (Message, error) {
	var b []byte
	if err := s.stream.RecvMsg(&b); err != nil {
		return nil, err
	}
	return Parse(b)
}
