package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"

	"proconsul.test/interop/peer"
)

// One check, as checks run side by side and a rotation would disturb the other.
var connectChecks = []check{
	{name: "connect/chains-verify", run: onSession(func(_ target, s *peer.Session) error {
		return errors.Join(leavesLeadToBothRoots(s), intermediateSignsLeavesOnly(s))
	})},
}

// leavesLeadToBothRoots rotates the root through all kinds of keys.
func leavesLeadToBothRoots(s *peer.Session) error {
	domain, old, err := activeRoot(s)
	if err != nil {
		return err
	}
	kinds := map[int]string{2048: "rsa", 384: "ec", 521: "ec", 256: "ec"}
	for _, bits := range []int{2048, 384, 521, 256} {
		config := map[string]any{"Provider": "consul", "Config": map[string]any{"PrivateKeyType": kinds[bits], "PrivateKeyBits": bits}}
		var signed struct{ CertPEM string }
		rotation := s.Call("ConnectCA.ConfigurationSet", map[string]any{"Config": config}, nil)
		signing := signFor(s, "ConnectCA.Sign", domain, "/ns/default/dc/"+peer.Datacenter+"/svc/web", &signed)
		_, root, reading := activeRoot(s)
		_, byOld := verifyChain(signed.CertPEM, old)
		leaf, byNew := verifyChain(signed.CertPEM, root)
		if err := errors.Join(rotation, signing, reading, byOld, byNew); err != nil {
			return fmt.Errorf("%d bits: %w", bits, err)
		}
		if root == old || leaf.IsCA || len(leaf.URIs) != 1 || len(leaf.ExtKeyUsage) != 2 {
			return fmt.Errorf("%d bits: no new root, or a wrong leaf:\n%s", bits, signed.CertPEM)
		}
		old = root
	}
	return nil
}

func intermediateSignsLeavesOnly(s *peer.Session) error {
	var signed string
	domain, root, reading := activeRoot(s)
	signing := signFor(s, "ConnectCA.SignIntermediate", domain, "", &signed)
	ca, verifying := verifyChain(signed, root)
	if err := errors.Join(reading, signing, verifying); err != nil {
		return err
	}
	if !ca.IsCA || !ca.MaxPathLenZero || ca.KeyUsage&x509.KeyUsageCertSign == 0 {
		return fmt.Errorf("wrong constraints:\n%s", signed)
	}
	return nil
}

// activeRoot returns the trust domain, and the active root as PEM.
func activeRoot(s *peer.Session) (string, string, error) {
	var reply struct {
		TrustDomain, ActiveRootID string
		Roots                     []struct{ ID, RootCert string }
	}
	err := s.Call("ConnectCA.Roots", peer.DCSpecificRequest{Datacenter: peer.Datacenter}, &reply)
	for _, root := range reply.Roots {
		if root.ID == reply.ActiveRootID {
			return reply.TrustDomain, root.RootCert, err
		}
	}
	return "", "", errors.Join(err, errors.New("no active root"))
}

// signFor has a new key signed for a SPIFFE ID.
func signFor(s *peer.Session, method, domain, path string, reply any) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	request := x509.CertificateRequest{URIs: []*url.URL{{Scheme: "spiffe", Host: domain, Path: path}}}
	der, err := x509.CreateCertificateRequest(rand.Reader, &request, key)
	if err != nil {
		return err
	}
	return s.Call(method, map[string]any{"CSR": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})}, reply)
}

// verifyChain returns the first certificate of a chain that leads to the root.
func verifyChain(chain, root string) (*x509.Certificate, error) {
	block, rest := pem.Decode([]byte(chain))
	if block == nil {
		return nil, errors.New("no certificate")
	}
	first, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, err
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AppendCertsFromPEM([]byte(root))
	options.Intermediates.AppendCertsFromPEM(rest)
	_, err = first.Verify(options)
	return first, err
}
