package delivery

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

	"github.com/syscollective/saltpeter/app/internal/secret"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/sinks/search"
)

// newSearchServer builds a search server client from its settings.
func newSearchServer(cfg searchServerConfig) (search.Server, error) {
	client, err := newHTTPClient(&cfg.access)
	if err != nil {
		return search.Server{}, err
	}
	return search.Server{
		Addresses: strings.Split(cfg.addresses, ","),
		Index:     cfg.index,
		Client:    client,
		Authorize: func(r *http.Request) error { return addCredentials(r, &cfg.access, "ApiKey") },
	}, nil
}

// newHTTPClient returns a client that uses the TLS settings in access and the proxy from the node's environment. It
// does not follow redirects, because they could send the password to another server.
func newHTTPClient(access *model.DestinationAuth) (*http.Client, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxResponseHeaderBytes = bounded.MaxHeaderBytes
	transport.OnProxyConnectResponse = checkProxyResponse
	transport.TLSClientConfig = &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: access.Insecure, //nolint:gosec // an explicit setting, which produces a warning
	}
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
	return &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}

// checkProxyResponse returns an error that names the proxy if the proxy rejected a CONNECT request.
func checkProxyResponse(_ context.Context, proxyURL *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the proxy %s returned %.100s", proxyURL.Host, resp.Status)
	}
	return nil
}

// addCredentials adds the API key in access to an HTTP request, or else the user name and password. scheme is the word
// before the key in the Authorization header, either "ApiKey" or "Bearer". If access has no credentials, net/http uses
// those in the URL, if any.
func addCredentials(r *http.Request, access *model.DestinationAuth, scheme string) error {
	switch {
	case access.APIKeyFile != "" || access.APIKeyEnv != "":
		// Search servers call the setting api_key, and notification channels call it token.
		settingPrefix := "api_key"
		if scheme == "Bearer" {
			settingPrefix = "token"
		}
		key, err := secret.Read(settingPrefix, access.APIKeyFile, access.APIKeyEnv)
		if err != nil {
			return err
		}
		r.Header.Set("Authorization", scheme+" "+key)
	case access.User != "":
		password, err := secret.Read("password", access.PasswordFile, access.PasswordEnv)
		if err != nil {
			return err
		}
		r.SetBasicAuth(access.User, password)
	}
	return nil
}
