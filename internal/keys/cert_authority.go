package keys

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"time"
)

const (
	// uriScheme is the scheme of the URI that identifies a certificate's owner. The URI's form is saltpeter://ROLE/ID.
	uriScheme = "saltpeter"
	// roleServer marks a certificate that a node presents to other nodes.
	roleServer = "server"
	// roleGateway marks a certificate that a node presents to wrappers.
	roleGateway = "gateway"
)

// All certificates are valid from notBefore to notAfter. This package ignores the dates, but other software may check
// them, so they cover any plausible clock.
var (
	notBefore = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	notAfter  = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// certAuthority is a certificate authority (CA) that is derived from a cluster key. All nodes derive the same private
// key and certificate.
type certAuthority struct {
	key  ed25519.PrivateKey
	cert *x509.Certificate
}

// newCertAuthority creates a CA from a seed. The same seed and name always produce the same certificate, because the
// serial number and dates are fixed and Ed25519 signatures are deterministic.
func newCertAuthority(seed []byte, name string) (certAuthority, error) {
	key := ed25519.NewKeyFromSeed(seed)
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             notBefore,
		NotAfter:              notAfter,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}

	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return certAuthority{}, fmt.Errorf("sign certificate of %q: %w", name, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return certAuthority{}, fmt.Errorf("parse certificate of %q: %w", name, err)
	}
	return certAuthority{key: key, cert: cert}, nil
}

// issueTLSCert issues a TLS certificate that identifies its owner by role ("server" or "gateway") and id.
func (a certAuthority) issueTLSCert(role, id string, dnsNames []string) (tls.Certificate, error) {
	chain, key, err := a.issueLeafCert(&x509.Certificate{
		Subject:     pkix.Name{CommonName: id},
		DNSNames:    dnsNames,
		URIs:        []*url.URL{{Scheme: uriScheme, Host: role, Path: "/" + id}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("parse certificate: %w", err)
	}
	return tls.Certificate{Certificate: chain, PrivateKey: key, Leaf: leaf}, nil
}

// issueLeafCert generates a private key and signs a leaf certificate for it. It returns the certificate
// chain and the key.
func (a certAuthority) issueLeafCert(template *x509.Certificate) ([][]byte, ed25519.PrivateKey, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate key: %w", err)
	}
	serialLimit := new(big.Int).Lsh(big.NewInt(1), 120) // 2^120
	serial, err := rand.Int(rand.Reader, serialLimit)
	if err != nil {
		return nil, nil, fmt.Errorf("generate serial number: %w", err)
	}

	template.SerialNumber = serial
	template.NotBefore = notBefore
	template.NotAfter = notAfter
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.BasicConstraintsValid = true
	leaf, err := x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	if err != nil {
		return nil, nil, fmt.Errorf("sign certificate: %w", err)
	}

	// The chain includes the CA's certificate, because wrappers know only the hash of the CA's key (a Pin).
	return [][]byte{leaf, a.cert.Raw}, private, nil
}

// spkiHash returns the SHA-256 of the CA's public key, encoded as an X.509 SubjectPublicKeyInfo (SPKI).
func (a certAuthority) spkiHash() [sha256.Size]byte {
	return sha256.Sum256(a.cert.RawSubjectPublicKeyInfo)
}

// idFromCert returns the ID from a leaf certificate's URI, which has the form saltpeter://ROLE/ID. It fails unless the
// URI has the given role.
func idFromCert(leaf *x509.Certificate, role string) (string, error) {
	if leaf.IsCA || len(leaf.URIs) != 1 {
		return "", fmt.Errorf("%w: the certificate does not identify a node", ErrPeer)
	}
	uri := leaf.URIs[0]
	id := strings.TrimPrefix(uri.Path, "/")
	if uri.Scheme != uriScheme || uri.Host != role || id == "" {
		return "", fmt.Errorf("%w: %s does not have the role %q", ErrPeer, uri, role)
	}
	return id, nil
}
