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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/fileutil"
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
	return filepath.Join(l.options.Base, l.options.Cluster, "machines", url.PathEscape(name))
}

// prepareMachine creates the machine's state directory and private key file if they do not exist. The key comes from
// Options.Key if that provides one. Otherwise it is generated on this host, and its public key is written to KeysDir
// for the nodes on this host to read.
func (l *Launcher) prepareMachine(launch saltpeter.LaunchID, name string) (machinePaths, error) {
	paths := machinePaths{stateDir: l.stateDir(name)}
	if l.options.Key != nil {
		if id, key, ok := l.options.Key(launch, name); ok {
			paths.keyFile = filepath.Join(paths.stateDir, "key-"+id+".pem")
			return paths, errors.Join(fileutil.MakeStateDir(fileutil.WrapperProgram, paths.stateDir),
				writePrivateKey(paths.keyFile, key))
		}
	}
	paths.keyFile = filepath.Join(paths.stateDir, "key.pem")
	publicKeyFile := filepath.Join(KeysDir(l.options.Base, l.options.Cluster), wire.KeyFileName(name))
	for _, dir := range []string{paths.stateDir, filepath.Dir(publicKeyFile)} {
		if err := fileutil.MakeStateDir(fileutil.WrapperProgram, dir); err != nil {
			return paths, err
		}
	}
	key, err := loadOrCreateKey(paths.keyFile)
	if err != nil {
		return paths, err
	}
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return paths, fmt.Errorf("encode public key: %w", err)
	}
	return paths, writeIfChanged(publicKeyFile, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// writeIfChanged atomically writes text to path, unless the file already has that content.
func writeIfChanged(path string, text []byte) error {
	if current, err := os.ReadFile(path); err == nil && bytes.Equal(current, text) {
		return nil
	}
	return fileutil.WriteAtomic(path, text)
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

// loadOrCreateKey reads the private key at path, and generates it first if it does not exist. If several nodes on one
// host do this at once, all of them use the key that was written first.
func loadOrCreateKey(path string) (ed25519.PrivateKey, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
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
