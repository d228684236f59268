"""Tests of the check itself, and of the table of limits. They need no server."""

import io
import re
import unittest
from pathlib import Path

from faults.costly import check_coverage, hpack, limits_table
from faults.costly.case import Case, Response
from faults.costly.measure import Cost
from faults.costly.payloads import Encoder, Many, N
from faults.lab import Failure, dec


class Limits(unittest.TestCase):
    def test_the_documented_values_are_those_of_the_source(self) -> None:
        documented = limits_table.documented()
        self.assertGreater(len(documented), 80)
        self.assertEqual(documented, {path: limits_table.value_of(path) for path in documented})

    def test_the_cases_name_only_constants_of_the_source(self) -> None:
        sources = "".join(file.read_text() for file in Path(__file__).parent.rglob("*.py"))
        paths = set(re.findall(r'constant\("([^"]+)"\)', sources))
        self.assertTrue(paths)
        for path in paths:
            self.assertGreater(limits_table.constant(path), 0, path)


class Check(unittest.TestCase):
    def test_a_method_without_a_case_fails(self) -> None:
        check_coverage({"Status.Ping"})
        with self.assertRaisesRegex(Failure, r"Status\.New"):
            check_coverage({"Status.Ping", "Status.New"})

    def test_each_bound_can_be_violated(self) -> None:
        self.assertEqual(Cost(cpu_seconds=5, ping_seconds=0.049, total_memory_mib=512).violations(), [])
        for cost in (Cost(cpu_seconds=5.1), Cost(ping_seconds=0.05), Cost(total_memory_mib=513), Cost(election=True)):
            self.assertEqual(len(cost.violations()), 1, cost)

    def test_a_request_that_misses_its_handler_or_its_data_is_noticed(self) -> None:
        case, denied = Case("KVS.List", "all keys", {}, reply="app/"), Response("Permission denied")
        self.assertTrue(case.is_expected(Response("", b"app/1"), anonymous=False))
        self.assertTrue(case.is_expected(denied, anonymous=True))
        for response in (Response(""), denied, Response("codec.decoder: invalid map")):
            self.assertFalse(case.is_expected(response, anonymous=False) or case.is_limited(response), response)

    def test_repeated_elements_are_numbered_and_halved(self) -> None:
        encoded = Encoder(1 << 20, 1, lambda it: it).msgpack(Many({"ID": N}, 600))
        self.assertEqual(dec(io.BytesIO(encoded).read), [{"ID": f"{number:07x}"} for number in range(300)])

    def test_huffman_strings_are_decoded(self) -> None:
        block = bytes.fromhex("408825a849e95ba97d7f8925a849e95bb8e8b4bf")  # RFC 7541, C.4.3
        self.assertEqual(hpack.decode(block), {"custom-key": "custom-value"})
