import com.google.protobuf.StringValue;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.servlet.jakarta.ServletServerBuilder;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.ServerCalls;
import io.grpc.stub.StreamObserver;
import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import org.apache.catalina.LifecycleException;
import org.apache.catalina.startup.Tomcat;
import org.apache.coyote.http2.Http2Protocol;

/**
 * Servers and a client on grpc-java, with default settings. ../peers.py describes the orders and the messages.
 *
 * <p>{@code JavaPeer netty} and {@code JavaPeer tomcat} print their port. {@code JavaPeer client} reads orders.
 */
public final class JavaPeer {
    private static final Map<String, MethodType> KINDS = Map.of(
        "Say", MethodType.UNARY,
        "Split", MethodType.SERVER_STREAMING,
        "Join", MethodType.CLIENT_STREAMING,
        "Chat", MethodType.BIDI_STREAMING);

    private JavaPeer() {}

    public static void main(String[] arguments) throws Exception {
        switch (arguments[0]) {
            case "netty" -> {
                var builder = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0));
                System.out.println(builder.addService(service()).build().start().getPort());
            }
            case "tomcat" -> System.out.println(startTomcat());
            default -> takeOrders();
        }
        Thread.currentThread().join();
    }

    private static int startTomcat() throws LifecycleException {
        var tomcat = new Tomcat();
        tomcat.setPort(0);
        tomcat.getConnector().setProperty("address", "127.0.0.1");
        tomcat.getConnector().addUpgradeProtocol(new Http2Protocol());
        var root = tomcat.addContext("", null);
        var servlet = Tomcat.addServlet(root, "echo", new ServletServerBuilder().addService(service()).buildServlet());
        servlet.setAsyncSupported(true);
        servlet.addMapping("/*");
        tomcat.start();
        return tomcat.getConnector().getLocalPort();
    }

    /** On the wire, a {@code StringValue} is an {@code echo.Text}. */
    private static MethodDescriptor<StringValue, StringValue> method(String name) {
        var text = ProtoUtils.marshaller(StringValue.getDefaultInstance());
        return MethodDescriptor.newBuilder(text, text).setFullMethodName("echo.Echo/" + name).setType(KINDS.get(name)).build();
    }

    private static ServerServiceDefinition service() {
        ServerCalls.UnaryMethod<StringValue, StringValue> repeat = (request, replies) -> {
            var wish = Wish.of(request);
            ((ServerCallStreamObserver<StringValue>) replies).setOnCancelHandler(() -> {});
            for (int sent = 0; sent < wish.replies(); sent++) {
                pause(wish.delayMs());
                replies.onNext(wish.reply(1));
            }
            replies.onCompleted();
        };
        return ServerServiceDefinition.builder("echo.Echo")
            .addMethod(method("Say"), ServerCalls.asyncUnaryCall(repeat))
            .addMethod(method("Split"), ServerCalls.asyncServerStreamingCall(repeat::invoke))
            .addMethod(method("Join"), ServerCalls.asyncClientStreamingCall(replies -> new Requests(replies, false)))
            .addMethod(method("Chat"), ServerCalls.asyncBidiStreamingCall(replies -> new Requests(replies, true)))
            .build();
    }

    private record Wish(int replyBytes, int delayMs, int replies) {
        static Wish of(StringValue request) {
            var words = request.getValue().split(" ", 4);
            return new Wish(Integer.parseInt(words[0]), Integer.parseInt(words[1]), Integer.parseInt(words[2]));
        }

        StringValue reply(int requests) {
            return padded("java " + requests + " ", replyBytes);
        }
    }

    /** The server's side of a stream of requests. */
    private static final class Requests implements StreamObserver<StringValue> {
        private final StreamObserver<StringValue> replies;
        private final boolean repliesToEach;
        private Wish wish;
        private int count;

        Requests(StreamObserver<StringValue> replies, boolean repliesToEach) {
            this.replies = replies;
            this.repliesToEach = repliesToEach;
        }

        @Override
        public void onNext(StringValue request) {
            wish = Wish.of(request);
            pause(++count == 1 || repliesToEach ? wish.delayMs() : 0);
            if (repliesToEach) {
                replies.onNext(wish.reply(1));
            }
        }

        @Override
        public void onError(Throwable error) {
            System.err.println(error);
        }

        @Override
        public void onCompleted() {
            if (!repliesToEach) {
                replies.onNext(wish.reply(count));
            }
            replies.onCompleted();
        }
    }

    private record Order(Map<String, String> words) {
        static Order parse(String line) {
            var words = new HashMap<String, String>();
            for (var word : line.split(" ")) {
                words.put(word.split("=")[0], word.split("=")[1]);
            }
            return new Order(words);
        }

        int number(String key) {
            return Integer.parseInt(words.get(key));
        }
    }

    private static void takeOrders() {
        var lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            var order = Order.parse(lines.nextLine());
            var server = new InetSocketAddress("127.0.0.1", order.number("ports"));
            var channel = NettyChannelBuilder.forAddress(server).usePlaintext().build();
            for (int callers = 0; callers < order.number("callers"); callers++) {
                new Thread(() -> {
                    for (int calls = 0; calls < order.number("calls"); calls++) {
                        System.out.println(order.number("id") + " " + call(channel, order));
                    }
                    System.out.println(order.number("id") + " done");
                }).start();
            }
        }
    }

    private static String call(Channel channel, Order order) {
        var method = method(order.words().get("method"));
        var wish = order.number("reply_bytes") + " " + order.number("delay_ms") + " " + order.number("messages") + " ";
        var request = padded(wish, order.number("request_bytes"));
        var replies = new Replies(order);
        // On the wire, each kind of call is a stream in both directions.
        var requests = ClientCalls.asyncBidiStreamingCall(channel.newCall(method, CallOptions.DEFAULT), replies);
        int count = method.getType().clientSendsOneMessage() ? 1 : order.number("messages");
        for (int sent = 0; sent < count; sent++) {
            pause(sent == 0 ? 0 : order.number("send_gap_ms"));
            requests.onNext(request);
        }
        requests.onCompleted();
        return replies.outcome.join();
    }

    /** The client's side of a call. */
    private static final class Replies implements StreamObserver<StringValue> {
        final CompletableFuture<String> outcome = new CompletableFuture<>();
        private final Order order;
        private String server = "";
        private int messages;

        Replies(Order order) {
            this.order = order;
        }

        @Override
        public void onNext(StringValue reply) {
            var words = reply.getValue().split(" ", 3);
            server = words[0];
            messages += reply.getValue().length() >= order.number("reply_bytes") ? Integer.parseInt(words[1]) : 0;
            pause(messages < order.number("slow_reads") ? order.number("read_gap_ms") : 0);
        }

        @Override
        public void onError(Throwable error) {
            var status = Status.fromThrowable(error);
            outcome.complete((status.getCode() + " " + status.getDescription()).replace('\n', ' '));
        }

        @Override
        public void onCompleted() {
            outcome.complete(messages == order.number("messages") ? "OK " + server : "DATA_LOSS messages are missing");
        }
    }

    private static StringValue padded(String text, int bytes) {
        return StringValue.of(text + "x".repeat(Math.max(0, bytes - text.length())));
    }

    private static void pause(int milliseconds) {
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
        }
    }
}
