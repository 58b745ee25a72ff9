package salt

import (
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/internal/secret"
	"github.com/syscollective/saltpeter/saltclient"
)

// endpointPool caches connections to salt-api. A connection keeps its session for as long as its entry in the settings
// is unchanged.
type endpointPool struct {
	mu    sync.Mutex // guards conns
	conns map[saltpeter.SaltAPI]*saltclient.API
}

// update returns a connection for each of the given entries, in the same order, and closes the connections of all other
// entries.
func (p *endpointPool) update(entries []saltpeter.SaltAPI) []saltclient.Master {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := make(map[saltpeter.SaltAPI]*saltclient.API, len(entries))
	masters := make([]saltclient.Master, len(entries))
	for i, entry := range entries {
		conn := p.conns[entry]
		if conn == nil {
			conn = saltclient.NewAPI(saltclient.APIOptions{
				URL: entry.URL, EAuth: entry.EAuth, User: entry.User, CAFile: entry.CAFile, Insecure: entry.Insecure,
				Password: func() (string, error) {
					return secret.Read("password", entry.PasswordFile, entry.PasswordEnv)
				},
			})
		}
		current[entry], masters[i] = conn, conn
	}
	for entry, conn := range p.conns {
		if current[entry] == nil {
			conn.Close()
		}
	}
	p.conns = current
	return masters
}
