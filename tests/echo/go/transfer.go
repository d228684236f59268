package main

// The calls of ../peers/src/transfer.rs on grpc-go.

import (
	"context"
	"encoding/binary"
	"io"
	"log"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const (
	smallBytes = 100
	chunkBytes = 64 << 10
)

var (
	fetchMethod = grpc.MethodDesc{
		MethodName: "Fetch",
		Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			request := new(wrapperspb.BytesValue)
			check(decode(request))
			return wrapperspb.Bytes(make([]byte, countIn(request))), nil
		},
	}
	downloadMethod = grpc.StreamDesc{
		StreamName:    "Download",
		ServerStreams: true,
		Handler: func(_ any, stream grpc.ServerStream) error {
			request := new(wrapperspb.BytesValue)
			check(stream.RecvMsg(request))
			sendChunks(stream.SendMsg, countIn(request))
			return nil
		},
	}
	uploadMethod = grpc.StreamDesc{
		StreamName:    "Upload",
		ClientStreams: true,
		Handler: func(_ any, stream grpc.ServerStream) error {
			return stream.SendMsg(withCount(receiveChunks(stream.RecvMsg), smallBytes))
		},
	}
)

// runTransfers makes inFlight calls at once on each connection.
func runTransfers(connections []*grpc.ClientConn, inFlight int, command string, size int) {
	var calls sync.WaitGroup
	for _, connection := range connections {
		for range inFlight {
			calls.Add(1)
			go func() {
				defer calls.Done()
				if !transfer(connection, command, size) {
					log.Fatalf("the %s lacks bytes", command)
				}
			}()
		}
	}
	calls.Wait()
}

// transfer makes one call, and reports whether all bytes have arrived.
func transfer(connection *grpc.ClientConn, command string, size int) bool {
	ctx, reply := context.Background(), new(wrapperspb.BytesValue)
	switch command {
	case "request":
		check(connection.Invoke(ctx, "/echo.Echo/Fetch", withCount(smallBytes, size), reply))
		return len(reply.Value) == smallBytes
	case "reply":
		check(connection.Invoke(ctx, "/echo.Echo/Fetch", withCount(size, smallBytes), reply))
		return len(reply.Value) == size
	case "download":
		stream := must(connection.NewStream(ctx, &downloadMethod, "/echo.Echo/Download"))
		check(stream.SendMsg(withCount(size, smallBytes)))
		return receiveChunks(stream.RecvMsg) == size
	default:
		stream := must(connection.NewStream(ctx, &uploadMethod, "/echo.Echo/Upload"))
		sendChunks(stream.SendMsg, size)
		check(stream.CloseSend())
		check(stream.RecvMsg(reply))
		return countIn(reply) == size
	}
}

func sendChunks(send func(any) error, size int) {
	chunk := wrapperspb.Bytes(make([]byte, chunkBytes))
	for range size / chunkBytes {
		check(send(chunk))
	}
}

func receiveChunks(receive func(any) error) (size int) {
	chunk := new(wrapperspb.BytesValue)
	for err := receive(chunk); err != io.EOF; err = receive(chunk) {
		check(err)
		size += len(chunk.Value)
	}
	return size
}

func withCount(count, length int) *wrapperspb.BytesValue {
	message := make([]byte, length)
	binary.BigEndian.PutUint32(message, uint32(count))
	return wrapperspb.Bytes(message)
}

func countIn(message *wrapperspb.BytesValue) int {
	return int(binary.BigEndian.Uint32(message.Value))
}
