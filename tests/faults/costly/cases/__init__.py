"""The most costly requests of every method, grouped by area. Reads come first, while the state store is as filled."""

from faults.costly.cases import acl, catalog, grpc, mesh, operator

_AREAS = (catalog, mesh, acl, operator, grpc)
CASES = [case for area in _AREAS for case in area.READS] + [case for area in _AREAS for case in area.WRITES]
