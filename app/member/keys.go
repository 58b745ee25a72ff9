package member

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
)

// KeyPath returns the path of a node's key file.
func KeyPath(n *config.Node) string {
	return cmp.Or(n.KeyFile, filepath.Join(n.DataDir, "key"))
}

// LoadKeys reads the cluster's keys from the key file. A missing file is an error, except on a standalone node that
// uses the default path. There, LoadKeys creates the file.
func (m *Membership) LoadKeys() (*keys.Keyring, error) {
	path := KeyPath(m.opts.Node)
	load, remedy := keys.Load, "put your copy of the key file back, or copy it from another node"
	if isDefaultPath := m.opts.Node.KeyFile == ""; isDefaultPath && m.IsStandalone() {
		load, remedy = keys.LoadOrCreate, "put your copy of the key file back, or delete the file to get a new key"
	}

	keyring, err := load(path)
	if errors.Is(err, keys.ErrKeyFile) {
		return nil, model.Errorf(model.CodeConfig, "read the cluster's key: %w", err).WithHint("%s", remedy)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, model.Errorf(model.CodeConfig, "the cluster's key is not at %s: %w", path, err).
			WithHint("copy the key file of a node of the cluster there (mode 0600), or name it with --key-file\n"+
				"for a new cluster make one: (umask 077; spctl keygen > %s)", path)
	}
	if err != nil {
		return nil, fmt.Errorf("read the cluster's key: %w", err)
	}
	return keyring, nil
}
