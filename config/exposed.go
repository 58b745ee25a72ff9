package config

import (
	"fmt"
	"net/url"
	"os"

	"github.com/syscollective/saltpeter"
)

// exposed warns of settings that open the cluster to whoever reaches its ports.
func (r settingsReader) exposed() {
	s := r.s
	if f, ok := r.get("auth"); ok && s.Auth == "none" && r.onNetwork() {
		r.warn(f, "remove auth, and give people tokens", "anyone who can reach port %d can start commands on all machines: api_ws opens it to the network", s.APIPort)
	}
	if f, ok := r.get("api_read"); ok && s.APIRead == "open" && r.onNetwork() {
		r.warn(f, "remove api_read, and give people tokens", "anyone who can reach port %d can read commands, their variables and their output: api_ws opens it to the network", s.APIPort)
	}
	if f, ok := r.get("wrapper_identity"); ok && s.WrapperIdentity == saltpeter.IdentityToken {
		r.warn(f, "remove it, so that machines authenticate with their Salt keys", "anyone who can see the Salt job can fetch its machines' commands and forge their results")
	}
}

func (r settingsReader) onNetwork() bool {
	return r.s.APIWS && !isLoopback(r.s.APIBind)
}

// Exposed warns of what this node's own options open to the network, with the settings of the files.
func (n *Node) Exposed(s saltpeter.Settings) []saltpeter.Problem {
	if !n.given("api") || !n.API || s.APIWS || n.given("bind") && isLoopback(listenAddress(n.Bind)) {
		return nil // the files are warned of themselves
	}
	var out []saltpeter.Problem
	for _, open := range []struct {
		is         bool
		name, what string
	}{{s.Auth == "none", "auth: none", "start commands on all machines"}, {s.APIRead == "open", "api_read: open", "read commands, their variables and their output"}} {
		if open.is {
			out = append(out, saltpeter.Problem{File: n.Source("api"), Level: LevelWarning, Hint: "remove one of the two, and give people tokens",
				Message: fmt.Sprintf("the API is open to the network, and %s lets everybody %s", open.name, open.what)})
		}
	}
	return out
}

// exposedEndpoint warns of what gives away the password of a salt-api.
func (r *reader) exposedEndpoint(e *saltpeter.SaltAPI) {
	if u, err := url.Parse(e.URL); err == nil && u.Scheme == "http" && !localHost(u.Hostname()) {
		f, _ := r.get("url")
		r.warn(f, "write https://, and have salt-api use TLS", "the password is sent over the network unencrypted")
	}
	if f, ok := r.get("insecure"); ok && e.Insecure {
		r.warn(f, "write ca_file: /path to the CA certificate", "anyone on the network path can impersonate the master and get the password")
	}
	if f, ok := r.get("password_file"); ok {
		r.readable(f, e.PasswordFile)
	}
}

// readable warns of a file with a secret that everybody on this host may read. On hosts that lack it there is nothing to say.
func (r *reader) readable(f field, path string) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 {
		r.warnf(f.key.at().hidden(), r.inner(f.name), "chmod 600 it", "every user of this host can read the file")
	}
}

func localHost(name string) bool { return name == "localhost" || isLoopback(name) }
