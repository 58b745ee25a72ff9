package api

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"
)

// Certificate is the status of the TLS certificate on the API port.
type Certificate struct {
	// Until is when the certificate expires. It is null if there is no usable certificate.
	Until Time `json:"until"`
	// Level is "warn" or "fail", or empty if there is no problem.
	Level   string `json:"level,omitempty"`
	Problem string `json:"problem,omitempty"`
}

// TLSFiles holds the paths of the certificate and key for the API port. Without them, the port serves plain HTTP.
type TLSFiles struct {
	Cert string // PEM file with the certificate and its chain
	Key  string // PEM file with the private key
}

// CertificateHint is the hint that is shown with every certificate problem.
const CertificateHint = "renew the files that api_tls_cert and api_tls_key name; no restart is needed"

const (
	// expiryWarningPeriod is how much advance warning users normally get that a certificate will expire.
	expiryWarningPeriod = 21 * 24 * time.Hour
	// shortLivedCertThreshold is the lifetime below which a certificate is assumed to be renewed automatically.
	shortLivedCertThreshold = 60 * 24 * time.Hour
)

// Check loads the certificate and key files, and returns the certificate's status. If the files are already loaded, use
// [CertificateOf].
func (f TLSFiles) Check(now time.Time) Certificate {
	pair, err := f.Load()
	if err != nil {
		return Certificate{Level: LevelFail, Problem: err.Error()}
	}
	return CertificateOf(&pair, now)
}

// Load reads the certificate and its key. It accepts only regular files, because reading a pipe could block forever.
func (f TLSFiles) Load() (tls.Certificate, error) {
	for _, path := range []string{f.Cert, f.Key} {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return tls.Certificate{}, fmt.Errorf("read %s: not a regular file", path)
		}
	}
	return tls.LoadX509KeyPair(f.Cert, f.Key)
}

// CertificateOf returns the status of a certificate at the given time. Pass nil if the certificate could not be loaded.
func CertificateOf(pair *tls.Certificate, now time.Time) Certificate {
	if pair == nil {
		return Certificate{Level: LevelFail}
	}

	cert, label := firstCertToExpire(pair)
	expiry := cert.NotAfter
	status := Certificate{Until: TimeOf(expiry)}
	switch {
	case now.After(expiry):
		status.Level = LevelFail
		status.Problem = fmt.Sprintf("%s expired on %s", label, formatUTC(expiry))
	case now.Before(pair.Leaf.NotBefore):
		status.Level = LevelFail
		status.Problem = fmt.Sprintf("%s isn't valid before %s", label, formatUTC(pair.Leaf.NotBefore))
	case expiry.Sub(now) < expiryWarningPeriodFor(cert):
		status.Level = LevelWarn
		status.Problem = fmt.Sprintf("%s expires on %s", label, formatUTC(expiry))
	}
	return status
}

// firstCertToExpire returns whichever expires first: the server's own certificate (the leaf), or its issuer's. Clients
// need both to be valid. The label names the returned certificate in messages.
func firstCertToExpire(pair *tls.Certificate) (cert *x509.Certificate, label string) {
	issuer := findIssuer(pair)
	if issuer != nil && issuer.NotAfter.Before(pair.Leaf.NotAfter) {
		return issuer, fmt.Sprintf("the intermediate certificate %q", issuer.Subject.CommonName)
	}
	return pair.Leaf, "the certificate"
}

// findIssuer returns the certificate in pair's chain that signed the leaf, or nil if there is none. If there are
// several, it returns the one that expires last.
func findIssuer(pair *tls.Certificate) *x509.Certificate {
	var issuer *x509.Certificate
	for _, raw := range pair.Certificate[1:] { // the first one is the leaf
		candidate, err := x509.ParseCertificate(raw)
		if err != nil || pair.Leaf.CheckSignatureFrom(candidate) != nil {
			continue
		}
		if issuer == nil || candidate.NotAfter.After(issuer.NotAfter) {
			issuer = candidate
		}
	}
	return issuer
}

// expiryWarningPeriodFor returns how long before cert expires the warnings should begin.
func expiryWarningPeriodFor(cert *x509.Certificate) time.Duration {
	lifetime := cert.NotAfter.Sub(cert.NotBefore)
	selfSigned := bytes.Equal(cert.RawIssuer, cert.RawSubject)

	// A short-lived certificate from a CA is usually renewed automatically. Warn late, so that the renewal comes first.
	// A self-signed certificate is probably renewed by hand, so it gets the normal period.
	if lifetime < shortLivedCertThreshold && !selfSigned {
		return lifetime / 10
	}
	return expiryWarningPeriod
}

func formatUTC(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

// Authority is the cluster's own CA for the API.
type Authority struct {
	// PEM has one certificate for each cluster key, newest first.
	PEM string `json:"pem"`
	// InUse is false if the node that answers has a certificate in api_tls_cert.
	InUse bool `json:"in_use"`
}

// IsLoopbackHost reports whether the host in a URL certainly means the client's own host.
func IsLoopbackHost(host string) bool {
	addr, _ := netip.ParseAddr(host) // an invalid address is not a loopback address
	name := "." + strings.ToLower(strings.TrimSuffix(host, "."))
	return addr.IsLoopback() || strings.HasSuffix(name, ".localhost")
}
