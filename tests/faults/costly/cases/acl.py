"""ACLs, logins and auto-config."""

from faults.costly.case import Case, Route
from faults.costly.cases.shapes import LONG, NAME, SKIPPED, clauses, read
from faults.costly.contents import accessor
from faults.costly.datacenter import JWT_CONFIG, Datacenter
from faults.costly.payloads import Encoder, Many, N, Pairs, Template, Text

_POLICIES = {"PolicyIDs": Many(lambda dc: dc.policy)}
_ROLES = {"RoleIDs": Many(lambda dc: dc.role)}
_LINKED = {"Token": lambda dc: dc.linked_secret}
_GRANTS = {
    "service identities": {"ServiceIdentities": Many({"ServiceName": N})},
    "templated policies": {
        "TemplatedPolicies": Many({"TemplateName": "builtin/service", "TemplateVariables": {"Name": N}})
    },
}


def _login(request: str, **fields: Template) -> Case:
    login = {"AuthMethod": lambda dc: dc.auth_method, "BearerToken": Datacenter.jwt, **fields}
    return Case("ACL.Login", request, {"Token": "", "Auth": login}, reply="AccessorID")


def _binding_rule(request: str, **fields: Template) -> Case:
    rule = {"AuthMethod": Datacenter.new_auth_method, "BindType": "service", "BindName": "web", **fields}
    return Case("ACL.BindingRuleSet", request, {"BindingRule": rule})


def _auto_config(datacenter: Datacenter) -> bytes:
    csr = datacenter.csr(path="/agent/client/dc/dc1/id/agent")
    return Encoder(0, 0, lambda it: it).protobuf({1: "dc1", 2: "agent", 5: datacenter.jwt(), 7: csr})


READS = [
    read("ACL.Authorize", "questions", {"Requests": Many({"Resource": "key", "Access": "read"})}, reply="Allow"),
    read("ACL.ReplicationStatus", "node metadata filters", {"NodeMetaFilters": Pairs()}),
    read("ACL.TokenRead", "long secret", {"TokenID": LONG, "TokenIDType": "secret"}, error="ACL not found"),
    read(
        "ACL.TokenRead", "expanded", {"TokenID": accessor(0), "TokenIDType": "accessor", "Expanded": True}, reply="svc-"
    ),
    read("ACL.TokenList", "all tokens", {}, reply="svc-"),
    read("ACL.TokenList", "long service name", {"ServiceName": LONG}),
    read("ACL.TokenList", "long token", {"Token": LONG}, error="ACL not found"),
    read("ACL.TokenBatchRead", "one ID, repeated", {"AccessorIDs": Many(accessor(0))}, reply="svc-"),
    read("ACL.TokenBatchRead", "IDs", {"AccessorIDs": Many(accessor(0)[: -len(N)] + N)}, reply="svc-"),
    read("ACL.PolicyRead", "long name", {"PolicyName": LONG}),
    read("ACL.PolicyList", "all policies", {}, reply="svc-"),
    read("ACL.PolicyBatchRead", "a large policy, repeated", _POLICIES, reply="key_prefix"),
    read("ACL.PolicyResolve", "a large policy, repeated", {**_POLICIES, **_LINKED}, reply="key_prefix"),
    read("ACL.RoleRead", "long name", {"RoleName": LONG}),
    read("ACL.RoleList", "all roles", {}, reply="svc-"),
    read("ACL.RoleBatchRead", "a large role, repeated", _ROLES, reply="svc-"),
    read("ACL.RoleResolve", "a large role, repeated", {**_ROLES, **_LINKED}, reply="svc-"),
    read("ACL.BindingRuleRead", "long ID", {"BindingRuleID": LONG}, error="UUID"),
    read("ACL.BindingRuleList", "long name", {"AuthMethod": LONG}),
    read("ACL.AuthMethodRead", "long name", {"AuthMethodName": LONG}),
    read("ACL.AuthMethodList", "unknown field", SKIPPED, reply="jwt"),
]

WRITES = [
    Case("ACL.BootstrapTokens", "long secret", {"BootstrapSecret": LONG}, "no longer allowed"),
    _login("largest JWT, and metadata", Meta=Pairs()),
    Case("ACL.Logout", "a login", {"Token": Datacenter.new_login}),
    Case("ACL.Logout", "long token", {"Token": LONG}, "ACL not found"),
    Case(
        "AutoConfig.InitialConfiguration",
        "largest JWT and CSR",
        _auto_config,
        reply="CERTIFICATE",
        route=Route.INSECURE_RPC,
    ),
    Case("ACL.TokenDelete", "long ID", {"TokenID": LONG}, "invalid UUID"),
    Case("ACL.TokenDelete", "a token", {"TokenID": lambda dc: dc.new_token()["AccessorID"]}),
    Case("ACL.PolicyDelete", "a policy", {"PolicyID": Datacenter.new_policy}),
    Case("ACL.RoleDelete", "a role", {"RoleID": Datacenter.new_role}),
    Case("ACL.BindingRuleDelete", "a rule", {"BindingRuleID": lambda dc: dc.new_binding_rule(dc.auth_method)}),
    Case("ACL.AuthMethodDelete", "an auth method", {"AuthMethodName": Datacenter.new_auth_method}),
    Case("ACL.AuthMethodDelete", "long name", {"AuthMethodName": LONG}, "ACL not found"),
    Case("ACL.TokenClone", "long description", {"ACLToken": {"AccessorID": accessor(0), "Description": LONG}}),
    *(Case("ACL.TokenSet", request, {"ACLToken": grants}) for request, grants in _GRANTS.items()),
    Case("ACL.TokenSet", "policy links", {"ACLToken": {"Policies": Many({"Name": "svc-0"})}}),
    Case("ACL.TokenSet", "links to a large role", {"ACLToken": {"Roles": Many({"ID": lambda dc: dc.role})}}),
    *(Case("ACL.RoleSet", request, {"Role": {"Name": NAME, **grants}}) for request, grants in _GRANTS.items()),
    Case("ACL.PolicySet", "rules", {"Policy": {"Name": NAME, "Rules": Text(f'key "{N}"{{policy="read"}}')}}),
    Case("ACL.PolicySet", "datacenters", {"Policy": {"Name": NAME, "Datacenters": Many(N)}}),
    _binding_rule("selector", Selector=clauses(f'value.name matches "[a-z]+ x{N}"', "value.name")),
    _binding_rule("bind name", BindName=Text('${""}', end="web")),
    *(
        Case("ACL.AuthMethodSet", request, {"AuthMethod": {"Name": NAME, "Type": "jwt", "Config": JWT_CONFIG | config}})
        for request, config in {
            "keys": {"JWTValidationPubKeys": Many(JWT_CONFIG["JWTValidationPubKeys"][0])},
            "claim mappings": {"ClaimMappings": Pairs(N)},
        }.items()
    ),
]
