package local

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/wire"
)

// machinePaths holds the locations of a simulated machine's files.
type machinePaths struct {
	stateDir string
	keyFile  string // the private key, as PEM-encoded PKCS #8
}

// KeysDir returns the directory that holds the public keys of a cluster's simulated machines on this host. Each machine
// has one file, named by wire.KeyFileName.
func KeysDir(base, cluster string) string { return filepath.Join(base, cluster, "accepted") }

// stateDir returns the state directory of the named machine.
func (l *Launcher) stateDir(name string) string {
	return filepath.Join(l.options.StateBaseDir, l.options.ClusterID, "machines", url.PathEscape(name))
}

// prepareMachine makes sure that the named machine has a state directory and a private key file, and returns their
// paths.
func (l *Launcher) prepareMachine(launch model.LaunchID, name string) (machinePaths, error) {
	paths := machinePaths{stateDir: l.stateDir(name)}

	// Prefer a key from Options.MachineKey, because nodes on other hosts can verify it too.
	if l.options.MachineKey != nil {
		if keyName, key, ok := l.options.MachineKey(launch, name); ok {
			paths.keyFile = filepath.Join(paths.stateDir, "key-"+keyName+".pem")
			dirErr := fileutil.MakeStateDir(fileutil.WrapperProgram, paths.stateDir)
			keyErr := writePrivateKey(paths.keyFile, key)
			return paths, errors.Join(dirErr, keyErr)
		}
	}

	// Otherwise use a key that is generated on this host.
	paths.keyFile = filepath.Join(paths.stateDir, "key.pem")
	publicKeyFile := filepath.Join(KeysDir(l.options.StateBaseDir, l.options.ClusterID), wire.KeyFileName(name))
	for _, dir := range []string{paths.stateDir, filepath.Dir(publicKeyFile)} {
		if err := fileutil.MakeStateDir(fileutil.WrapperProgram, dir); err != nil {
			return paths, err
		}
	}
	key, err := loadOrCreateKey(paths.keyFile)
	if err != nil {
		return paths, err
	}

	// The nodes on this host read the public key from KeysDir.
	return paths, writePublicKey(publicKeyFile, key)
}

// writeIfChanged atomically writes text to path, unless the file already has that content.
func writeIfChanged(path string, text []byte) error {
	current, err := os.ReadFile(path)
	if err == nil && bytes.Equal(current, text) {
		return nil
	}
	return fileutil.WriteAtomic(path, text)
}

// writePublicKey writes the public half of key to path, in PEM format.
func writePublicKey(path string, key ed25519.PrivateKey) error {
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return fmt.Errorf("encode public key: %w", err)
	}
	return writeIfChanged(path, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

func writePrivateKey(path string, key ed25519.PrivateKey) error {
	text, err := encodeKey(key)
	if err != nil {
		return err
	}
	return writeIfChanged(path, text)
}

func encodeKey(key ed25519.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// loadOrCreateKey reads the private key at path. If the file does not exist, it generates the key first. If several
// nodes on one host do this at once, all of them get the key that was written first.
func loadOrCreateKey(path string) (ed25519.PrivateKey, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		// ErrExist means that another node created the file first.
		if err := createKeyFile(path); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		text, err = os.ReadFile(path)
	}
	if err != nil {
		return nil, err
	}

	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s contains no PEM data", path)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("read %s: not an Ed25519 key", path)
	}
	return key, nil
}

// createKeyFile writes a new private key to path. It fails with fs.ErrExist if the file already exists.
func createKeyFile(path string) error {
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return fmt.Errorf("make key: %w", err)
	}
	text, err := encodeKey(private)
	if err != nil {
		return err
	}
	return fileutil.CreateAtomic(path, text)
}
