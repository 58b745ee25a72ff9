package documents

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/internal/secret"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/sinks/search"
)

// serverOf makes a server of its settings.
func serverOf(to target) (search.Server, error) {
	client, err := clientOf(&to.access)
	if err != nil {
		return search.Server{}, err
	}
	return search.Server{Addresses: strings.Split(to.addresses, ","), Index: to.index, Client: client,
		Authorize: func(r *http.Request) error { return authorize(r, &to.access, "ApiKey") }}, nil
}

// clientOf makes a client that trusts whom the settings say, and goes through the proxy of the node's environment. Redirects are not followed: they would take the password elsewhere.
func clientOf(access *saltpeter.SearchAccess) (*http.Client, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxResponseHeaderBytes = bounded.MaxHeader
	transport.OnProxyConnectResponse = judgeProxy
	transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: access.Insecure} //nolint:gosec // said in the settings, and warned of
	if access.CAFile != "" {
		pem, err := os.ReadFile(access.CAFile)
		if err != nil {
			return nil, fmt.Errorf("read ca_file: %w", err)
		}
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, errors.New("ca_file contains no certificate")
		}
	}
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, nil
}

// judgeProxy says that it was the proxy that refused a connection.
func judgeProxy(_ context.Context, through *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the proxy %s answers %.100s", through.Host, resp.Status)
	}
	return nil
}

// authorize adds a key of the given scheme, or a user with a password. What stands in an address itself is taken by net/http.
func authorize(r *http.Request, a *saltpeter.SearchAccess, scheme string) error {
	switch {
	case a.APIKeyFile != "" || a.APIKeyEnv != "":
		key, err := secret.Read(map[string]string{"ApiKey": "api_key", "Bearer": "token"}[scheme], a.APIKeyFile, a.APIKeyEnv)
		if err != nil {
			return err
		}
		r.Header.Set("Authorization", scheme+" "+key)
	case a.User != "":
		password, err := secret.Read("password", a.PasswordFile, a.PasswordEnv)
		if err != nil {
			return err
		}
		r.SetBasicAuth(a.User, password)
	}
	return nil
}
