// Command conformance is the client and the server of grpc-go's interoperability suite. grpc-go's own commands run the same
// functions, and also link xDS and the credentials of Google's cloud.
//
//	conformance [-tls FOLDER] serve       prints its address, and serves until its standard input ends
//	conformance [-tls FOLDER] call H:P    runs every case that needs no credentials, and prints the name of each that passes
//
// The folder has ca.pem, and server.pem and server.key for the name localhost.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
)

func main() {
	folder := flag.String("tls", "", "folder of the certificates")
	flag.Parse()
	switch flag.Arg(0) {
	case "serve":
		serve(*folder)
	case "call":
		call(*folder, flag.Arg(1))
	default:
		log.Fatal("usage: conformance [-tls FOLDER] serve | call H:P")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// serve runs a server with gRPC's default settings.
func serve(folder string) {
	security := insecure.NewCredentials()
	if folder != "" {
		security = must(credentials.NewServerTLSFromFile(filepath.Join(folder, "server.pem"), filepath.Join(folder, "server.key")))
	}
	server := grpc.NewServer(grpc.Creds(security))
	testgrpc.RegisterTestServiceServer(server, interop.NewTestServer())
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr())
	go func() { log.Fatal(server.Serve(listener)) }()
	must(io.Copy(io.Discard, os.Stdin))
}

// call runs the cases. One that fails ends the process.
func call(folder, address string) {
	security := insecure.NewCredentials()
	if folder != "" {
		security = must(credentials.NewClientTLSFromFile(filepath.Join(folder, "ca.pem"), "localhost"))
	}
	options := []grpc.DialOption{grpc.WithTransportCredentials(security), grpc.WithNoProxy()}
	conn := must(grpc.NewClient(address, options...))
	client := testgrpc.NewTestServiceClient(conn)
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()

	soak := func(reconnects bool) {
		const calls, requestBytes, responseBytes = 10, 271828, 314159
		interop.DoSoakTest(ctx, client, address, options, reconnects, calls, 0, requestBytes, responseBytes, time.Minute, 0)
	}
	for _, test := range []struct {
		name string
		run  func()
	}{
		{"empty_unary", func() { interop.DoEmptyUnaryCall(ctx, client) }},
		{"large_unary", func() { interop.DoLargeUnaryCall(ctx, client) }},
		{"client_streaming", func() { interop.DoClientStreaming(ctx, client) }},
		{"server_streaming", func() { interop.DoServerStreaming(ctx, client) }},
		{"ping_pong", func() { interop.DoPingPong(ctx, client) }},
		{"empty_stream", func() { interop.DoEmptyStream(ctx, client) }},
		{"timeout_on_sleeping_server", func() { interop.DoTimeoutOnSleepingServer(ctx, client) }},
		{"cancel_after_begin", func() { interop.DoCancelAfterBegin(ctx, client) }},
		{"cancel_after_first_response", func() { interop.DoCancelAfterFirstResponse(ctx, client) }},
		{"status_code_and_message", func() { interop.DoStatusCodeAndMessage(ctx, client) }},
		{"special_status_message", func() { interop.DoSpecialStatusMessage(ctx, client) }},
		{"custom_metadata", func() { interop.DoCustomMetadata(ctx, client) }},
		{"unimplemented_method", func() { interop.DoUnimplementedMethod(ctx, conn) }},
		{"unimplemented_service", func() { interop.DoUnimplementedService(ctx, testgrpc.NewUnimplementedServiceClient(conn)) }},
		{"rpc_soak", func() { soak(false) }},
		{"channel_soak", func() { soak(true) }},
	} {
		test.run()
		fmt.Println(test.name)
	}
}
