package config

import (
	"fmt"
	"net/url"
	"os"

	"github.com/syscollective/saltpeter/internal/model"
)

// warnInsecureSettings warns about settings that open the cluster to anyone who can reach its ports.
func (r settingsReader) warnInsecureSettings() {
	s := r.settings
	// The arguments of r.warn are the field, a hint on how to fix it, and the message.
	if f, ok := r.lookUpKey("auth"); ok && s.Auth == "none" && r.apiListensBeyondLoopback() {
		r.warn(f, "remove auth, and give people tokens",
			"anyone who can reach port %d can start commands on all machines: api_ws opens it to the network",
			s.APIPort)
	}

	if f, ok := r.lookUpKey("api_read"); ok && s.APIRead == "open" && r.apiListensBeyondLoopback() {
		r.warn(f, "remove api_read, and give people tokens",
			"anyone who can reach port %d can read commands and their output: api_ws opens it to the network",
			s.APIPort)
	}

	if f, ok := r.lookUpKey("wrapper_identity"); ok && s.WrapperIdentity == model.IdentityToken {
		r.warn(f, "remove it, so that machines authenticate with their Salt keys",
			"anyone who can see the Salt job can fetch its machines' commands and forge their results")
	}
}

// apiListensBeyondLoopback reports whether the settings let other hosts reach the API.
func (r settingsReader) apiListensBeyondLoopback() bool {
	// The API is served on the network only if the api_ws setting is on.
	return r.settings.APIOnNetwork && !isLoopback(r.settings.APIBind)
}

// SecurityWarnings returns warnings if this node opens its API to the network while the cluster settings s allow
// access without a token.
func (n *Node) SecurityWarnings(s model.Settings) []model.Diagnostic {
	if s.APIOnNetwork {
		// The cluster settings open the API themselves, so loading them has already produced the warnings.
		return nil
	}
	opensAPI := n.isSet("api") && n.ExposeAPI
	bindsLoopback := n.isSet("bind") && isLoopback(normalizeAddress(n.Bind))
	if !opensAPI || bindsLoopback {
		return nil
	}

	var warnings []model.Diagnostic
	warn := func(setting, allowedAction string) {
		warnings = append(warnings, model.Diagnostic{
			File:    n.SettingSource("api"),
			Level:   LevelWarning,
			Hint:    "remove one of the two, and give people tokens",
			Message: fmt.Sprintf("the API is open to the network, and %s lets everybody %s", setting, allowedAction),
		})
	}
	if s.Auth == "none" {
		warn("auth: none", "start commands on all machines")
	}
	if s.APIRead == "open" {
		warn("api_read: open", "read commands and their output")
	}
	return warnings
}

// warnInsecureEndpoint warns about settings that could leak the password of a salt-api endpoint.
func (r *mapReader) warnInsecureEndpoint(endpoint *model.SaltAPI) {
	u, err := url.Parse(endpoint.URL)
	if err == nil && u.Scheme == "http" && !isLocalHost(u.Hostname()) {
		f, _ := r.lookUpKey("url")
		r.warn(f, "write https://, and have salt-api use TLS", "the password is sent over the network unencrypted")
	}
	if f, ok := r.lookUpKey("insecure"); ok && endpoint.Insecure {
		r.warn(f, "write ca_file: /path to the CA certificate",
			"anyone on the network path can impersonate the master and get the password")
	}
	if f, ok := r.lookUpKey("password_file"); ok {
		r.warnIfWorldReadable(f, endpoint.PasswordFile)
	}
}

// warnIfWorldReadable warns if every user of this host can read the secret file at path. It does nothing if the file
// does not exist on this host.
func (r *mapReader) warnIfWorldReadable(f yamlField, path string) {
	if r.isUntrusted {
		return
	}
	const readableByOthers = 0o004
	info, err := os.Stat(path)
	if err != nil {
		return
	}
	if info.Mode().IsRegular() && info.Mode()&readableByOthers != 0 {
		r.warnf(f.key.pos().redacted(), r.keyPath(f.name), "chmod 600 it", "every user of this host can read the file")
	}
}

func isLocalHost(name string) bool { return name == "localhost" || isLoopback(name) }
