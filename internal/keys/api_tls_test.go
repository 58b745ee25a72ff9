package keys

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"testing"
)

func mustAPICertificate(t *testing.T, r *Keyring) *tls.Certificate {
	t.Helper()
	cert, err := r.APICertificate([]string{"10.0.1.11", "salt-1"})
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// If these bytes change, an upgrade makes browsers forget their exceptions.
func TestAPICertificateMatchesGolden(t *testing.T) {
	const want = "479f9cbd732f0d57abf93a71720aefbde4a529ed8b9f625f77ac6a754d8582ac"
	cert := mustAPICertificate(t, mustKeyring(t, testKey(1)))
	if got := fmt.Sprintf("%x", sha256.Sum256(cert.Leaf.Raw)); got != want {
		t.Errorf("fingerprint = %s, want %s", got, want)
	}
}

func TestAPIAuthoritiesCoverEachStepOfRotation(t *testing.T) {
	oldKey, newKey := testKey(1), testKey(2)
	text, err := mustKeyring(t, oldKey, newKey).APIAuthorities()
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(text) {
		t.Fatalf("authorities = %s, %v", text, err)
	}

	for step, keys := range [][]Key{{oldKey}, {oldKey, newKey}, {newKey, oldKey}, {newKey}, {testKey(3)}} {
		leaf := mustAPICertificate(t, mustKeyring(t, keys...)).Leaf
		_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "10.0.1.11"})
		if isOwn := step < 4; (err == nil) != isOwn {
			t.Errorf("with the keys %v: %v", keys, err)
		}
	}
}

func TestAPICertificatePassesForNoNodeOrGateway(t *testing.T) {
	r := mustKeyring(t, testKey(1))
	ca, _ := r.secrets[0].apiCA()
	state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{
		mustAPICertificate(t, r).Leaf, ca.Leaf, r.secrets[0].gatewayCA.cert,
	}}

	if _, err := r.verifyPeer(state); err == nil {
		t.Error("a node accepts the certificate")
	}
	if verifyPinnedGatewayCert(state, r.GatewayCAPin()) == nil {
		t.Error("a wrapper accepts the certificate")
	}
}
