package keys

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
)

// The API has its own CA, which nodes and wrappers don't trust. It uses ECDSA, because browsers don't accept Ed25519.
// They also forget an exception when a certificate changes, so keys, serial numbers and signatures are all derived.

// deriveECDSAKey fails for one in four billion secrets.
func deriveECDSAKey(secret []byte, label string) (*ecdsa.PrivateKey, error) {
	scalar, err := hkdf.Key(sha256.New, secret, nil, label, Size)
	if err != nil {
		return nil, err
	}
	return ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar)
}

// signAPICert returns the certificate of the key that is derived from label. If ca is nil, it signs itself.
func (d derivedSecrets) signAPICert(
	label string, cert *x509.Certificate, ca *tls.Certificate,
) (*tls.Certificate, error) {
	key, err := deriveECDSAKey(d.apiSecret, label)
	if err != nil {
		return nil, fmt.Errorf("derive the key of an API certificate: %w", err)
	}
	if ca == nil {
		ca = &tls.Certificate{Leaf: cert, PrivateKey: key}
	}
	serial := sha256.Sum256([]byte(label)) // Firefox refuses two certificates with one number
	cert.SerialNumber = new(big.Int).SetBytes(serial[:16])
	cert.NotBefore, cert.NotAfter = notBefore, notAfter
	cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	cert.BasicConstraintsValid = true

	// Without a source of randomness, the signature follows RFC 6979.
	der, err := x509.CreateCertificate(nil, cert, ca.Leaf, key.Public(), ca.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("sign an API certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

func (d derivedSecrets) newAPIAuthority() (*tls.Certificate, error) {
	return d.signAPICert("ca", &x509.Certificate{
		Subject:        pkix.Name{CommonName: "Saltpeter CA " + d.id},
		IsCA:           true,
		MaxPathLenZero: true,
		KeyUsage:       x509.KeyUsageCertSign,
	}, nil)
}

// APICertificate returns the API's certificate for the given host names and IP addresses, under the newest key. The
// same arguments always result in the same certificate.
func (r *Keyring) APICertificate(hosts []string) (*tls.Certificate, error) {
	cert := &x509.Certificate{Subject: pkix.Name{CommonName: "Saltpeter API"}, KeyUsage: x509.KeyUsageDigitalSignature}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		} else {
			cert.DNSNames = append(cert.DNSNames, host)
		}
	}
	newest := r.secrets[0]
	ca, err := newest.apiCA()
	if err != nil {
		return nil, err
	}
	return newest.signAPICert(fmt.Sprintf("server %q", hosts), cert, ca)
}

// APIAuthorities returns the API's CA for each key as PEM, newest first.
func (r *Keyring) APIAuthorities() (text []byte, err error) {
	for _, derived := range r.secrets {
		ca, err := derived.apiCA()
		if err != nil {
			return nil, err
		}
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Leaf.Raw})...)
	}
	return text, nil
}
