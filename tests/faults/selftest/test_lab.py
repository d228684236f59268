"""The codec, the client and the cleanup."""

import io
import socket
import threading
import unittest

from faults.lab import Failure, Json, Refused, clean_up, dec, enc, flood, free_ports, request, spawn, until, work_dir


class MessagePack(unittest.TestCase):
    def test_values_survive_a_round_trip(self) -> None:
        sizes = (0, 15, 16, 31, 32, 65535, 65536)
        values: list[Json] = [None, True, False, 0, 127, 128, -1, 2**64 - 1, 1.5, "é"]
        values += ["x" * size for size in sizes] + [[1] * size for size in sizes]
        values += [{str(key): None for key in range(size)} for size in (0, 15, 16)]
        self.assertEqual(dec(io.BytesIO(enc(values)).read), values)


class Flood(unittest.TestCase):
    def flood_with(self, errors: list[str]) -> int:
        """Floods a server that gives these errors, and then responds to the final ping."""

        def serve(listener: socket.socket) -> None:
            conn, _ = listener.accept()
            with conn, conn.makefile("rb") as stream:
                stream.read(1)
                responses = b""
                for error in [*errors, ""]:
                    header, _ = dec(stream.read), dec(stream.read)
                    responses += enc({"Error": error, **header}) + enc(None)
                conn.sendall(responses)

        with socket.create_server(("127.0.0.1", 0)) as listener:
            server = threading.Thread(target=serve, args=(listener,))
            server.start()
            try:
                return flood(listener.getsockname(), [request("Status.Ping", {})] * len(errors))
            finally:
                server.join()

    def test_responses_without_errors_are_counted(self) -> None:
        self.assertGreater(self.flood_with(["", "", ""]), 0)

    def test_one_error_among_the_responses_is_raised(self) -> None:
        with self.assertRaisesRegex(Refused, "Permission denied"):
            self.flood_with(["", "Permission denied", ""])


class Waiting(unittest.TestCase):
    def test_a_failure_of_the_condition_is_not_taken_for_a_timeout(self) -> None:
        def crashed() -> bool:
            raise Failure("the server exited")

        self.assertIsNone(until(lambda: False, seconds=0))
        with self.assertRaises(Failure):
            until(crashed, seconds=0)


class Cleanup(unittest.TestCase):
    def test_children_and_files_are_removed(self) -> None:
        child, directory = spawn(["sleep", "600"]), work_dir()
        clean_up(keep=False)
        self.assertIsNotNone(child.poll())
        self.assertFalse(directory.exists())

    def test_a_server_can_listen_on_a_reserved_port(self) -> None:
        self.addCleanup(clean_up, keep=False)
        [port] = free_ports(1)
        socket.create_server(("127.0.0.1", port)).close()
