package main

import (
	"fmt"
	"strings"
	"time"

	"proconsul.test/interop/peer"
)

// otherRules is the number of further keys, and of further services, that the common policy has rules for.
const otherRules = 25

type object = map[string]any

// commonRules lets a token write and read the data of the scenarios. Its keys have this level.
func commonRules(level string) string {
	var rules strings.Builder
	fmt.Fprintf(&rules, `key_prefix "bench/" { policy = %q } service %q { policy = "write" }`, level, serviceName)
	rules.WriteString(` node_prefix "" { policy = "write" }`)
	for i := range otherRules {
		fmt.Fprintf(&rules, ` key_prefix "team-%d/" { policy = "read" } service "app-%d" { policy = "read" }`, i, i)
	}
	return rules.String()
}

// manager writes policies and tokens. After an error it does nothing more.
type manager struct {
	*peer.Caller
	token string
	err   error
}

// record is a policy or a token.
type record struct{ ID, SecretID string }

func (m *manager) set(method, field string, value object) (set record) {
	if m.err == nil {
		m.err = m.Call(method, object{"Datacenter": peer.Datacenter, "Token": m.token, field: value}, &set)
	}
	return set
}

// policy creates a policy, or changes that of this id.
func (m *manager) policy(id, rules string) string {
	return m.set("ACL.PolicySet", "Policy", object{"ID": id, "Name": fmt.Sprint("bench-", time.Now().UnixNano()), "Rules": rules}).ID
}

func (m *manager) ownPolicy(i int) string {
	return m.policy("", fmt.Sprintf(`key_prefix "own-%d/" { policy = "write" } service "own-%d" { policy = "write" }`, i, i))
}

func (m *manager) newToken(common, own string) string {
	return m.set("ACL.TokenSet", "ACLToken", object{"Policies": []object{{"ID": common}, {"ID": own}}}).SecretID
}

// workerToken makes the token of a scenario's calls. Without -management it is that of -token.
func workerToken(o options) (string, error) {
	if o.management == "" {
		return o.token, nil
	}
	w, err := writer(o)
	if err != nil {
		return "", err
	}
	defer w.Close()
	m := manager{Caller: w, token: o.management}
	token := m.newToken(m.policy("", commonRules("write")), m.ownPolicy(0))
	return token, m.err
}
