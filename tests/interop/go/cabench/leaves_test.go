// Package cabench measures crypto/x509 on the work of crates/internal/model/ca/benches/leaves.rs: go test -bench . -cpu 1
package cabench

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"testing"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func BenchmarkP256(b *testing.B)    { leaves(b, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))) }
func BenchmarkRSA2048(b *testing.B) { leaves(b, must(rsa.GenerateKey(rand.Reader, 2048))) }

// leaves runs with the check of the request's signature, as proconsul signs, and without, as Consul does.
func leaves(b *testing.B, key crypto.Signer) {
	request := must(os.ReadFile("../../../../crates/internal/model/ca/src/tests/p256.csr"))
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}, IsCA: true, BasicConstraintsValid: true, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
	root = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, root, root, key.Public(), key))))
	for _, mode := range []string{"checked", "unchecked"} {
		b.Run(mode, func(b *testing.B) {
			for serial := range int64(b.N) {
				block, _ := pem.Decode(request)
				csr := must(x509.ParseCertificateRequest(block.Bytes))
				if mode == "checked" {
					must(csr, csr.CheckSignature())
				}
				id := sha256.Sum256(csr.RawSubjectPublicKeyInfo)
				leaf := &x509.Certificate{
					SerialNumber: big.NewInt(serial + 1), NotBefore: root.NotBefore, NotAfter: root.NotAfter,
					URIs: csr.URIs, DNSNames: csr.DNSNames, IPAddresses: csr.IPAddresses,
					SubjectKeyId: id[:], BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature,
					ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
				}
				der := must(x509.CreateCertificate(rand.Reader, leaf, root, csr.PublicKey, key))
				pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
			}
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "leaves/s")
		})
	}
}
