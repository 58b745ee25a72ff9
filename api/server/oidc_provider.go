package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/bounded"
	"github.com/syscollective/saltpeter/internal/sys/cache"
)

const (
	// oidcProviderTimeout limits each request to the OpenID provider.
	oidcProviderTimeout = 10 * time.Second
	// maxOIDCResponseBytes limits the size of each response from the OpenID provider.
	maxOIDCResponseBytes = 1 << 20
	// maxOIDCAuthURLLen limits the length of the OpenID provider's sign-in URL, which is copied into every redirect.
	maxOIDCAuthURLLen = 4 << 10
)

// oidcProviderCache caches the OpenID provider's endpoints and the HTTP client that connects to them, until the
// settings or the CA file change.
type oidcProviderCache struct {
	mu        sync.Mutex // guards what follows
	settings  *model.OIDC
	caVersion cache.FileVersion
	provider  *oidc.Provider
	client    *http.Client
}

// get returns the OpenID provider for the given settings, and its HTTP client. Unless they are cached, it fetches the
// provider's endpoints (OpenID discovery).
func (p *oidcProviderCache) get(ctx context.Context, settings *model.OIDC) (*oidc.Provider, *http.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	caVersion := cache.VersionOfFile(settings.CAFile)
	if p.provider != nil && p.settings == settings && p.caVersion == caVersion { // each revision has its own pointer
		return p.provider, p.client, nil
	}

	client, err := newOIDCHTTPClient(settings)
	if err != nil {
		return nil, nil, err
	}
	// The provider retains the context to fetch keys later, so the context must outlive the request.
	provider, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), client), settings.Issuer)
	if err != nil {
		err = bounded.ShortenError(err)
		return nil, nil, model.Errorf(model.CodeUnavailable, "single sign-on at %s failed: %w",
			settings.Issuer, err).
			WithHint("sign in with a token, and see oidc in saltpeter_config")
	}
	if size := len(provider.Endpoint().AuthURL); size > maxOIDCAuthURLLen {
		return nil, nil, model.Errorf(model.CodeUnavailable,
			"single sign-on at %s failed: authorization_endpoint has %d bytes (limit %d)",
			settings.Issuer, size, maxOIDCAuthURLLen)
	}

	p.settings = settings
	p.caVersion = caVersion
	p.provider = provider
	p.client = client
	return provider, client, nil
}

func newOIDCHTTPClient(settings *model.OIDC) (*http.Client, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxResponseHeaderBytes = bounded.MaxHeaderBytes
	client := &http.Client{Timeout: oidcProviderTimeout, Transport: bounded.Transport(transport, maxOIDCResponseBytes)}
	if settings.CAFile == "" {
		return client, nil
	}

	caPEM, err := os.ReadFile(settings.CAFile)
	if err != nil {
		return nil, fmt.Errorf("read ca_file of oidc: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(caPEM) {
		return nil, fmt.Errorf("oidc: ca_file %s contains no certificate", settings.CAFile)
	}
	// The client already wraps transport, so this change applies to it.
	transport.TLSClientConfig = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	return client, nil
}

// newOAuthConfig returns this server's OAuth 2.0 client configuration. redirectURL is where the provider sends the
// browser after the user has signed in.
func newOAuthConfig(settings *model.OIDC, provider *oidc.Provider, redirectURL string) (*oauth2.Config, error) {
	secret := os.Getenv(settings.SecretEnv)
	if settings.SecretFile != "" {
		text, err := os.ReadFile(settings.SecretFile)
		if err != nil {
			return nil, fmt.Errorf("read client_secret_file of oidc: %w", err)
		}
		secret = strings.TrimSpace(string(text))
	}

	scopes := append([]string{oidc.ScopeOpenID, "profile", "email"}, settings.Scopes...)
	return &oauth2.Config{
		ClientID:     settings.ClientID,
		ClientSecret: secret,
		Endpoint:     provider.Endpoint(),
		RedirectURL:  redirectURL,
		Scopes:       scopes,
	}, nil
}
