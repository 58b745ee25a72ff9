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

// machine is where one machine keeps its things.
type machine struct {
	state string
	key   string // private, PEM, PKCS 8
}

// KeysDir gives the directory with the public keys of the machines that this host plays for a cluster, one file each,
// named by wire.KeyFileName.
func KeysDir(base, cluster string) string { return filepath.Join(base, cluster, "accepted") }

// stateOf gives the directory of a machine.
func (l *Launcher) stateOf(name string) string {
	return filepath.Join(l.o.Base, l.o.Cluster, "machines", url.PathEscape(name))
}

// prepare makes the machine's directory and key where they are not there yet. The public half of a key that this host makes is shown, for the
// nodes on it.
func (l *Launcher) prepare(launch saltpeter.LaunchID, name string) (machine, error) {
	m := machine{state: l.stateOf(name)}
	if l.o.Key != nil {
		if id, key, ok := l.o.Key(launch, name); ok {
			m.key = filepath.Join(m.state, "key-"+id+".pem")
			return m, errors.Join(fileutil.MakeStateDir(fileutil.WrapperProgram, m.state), keep(m.key, key))
		}
	}
	m.key = filepath.Join(m.state, "key.pem")
	public := filepath.Join(KeysDir(l.o.Base, l.o.Cluster), wire.KeyFileName(name))
	for _, dir := range []string{m.state, filepath.Dir(public)} {
		if err := fileutil.MakeStateDir(fileutil.WrapperProgram, dir); err != nil {
			return m, err
		}
	}
	key, err := machineKey(m.key)
	if err != nil {
		return m, err
	}
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return m, fmt.Errorf("encode public key: %w", err)
	}
	return m, replace(public, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// replace writes a file that does not hold the text yet.
func replace(path string, text []byte) error {
	if now, err := os.ReadFile(path); err == nil && bytes.Equal(now, text) {
		return nil
	}
	return fileutil.WriteAtomic(path, text)
}

// keep writes a private key to a file.
func keep(path string, key ed25519.PrivateKey) error {
	text, err := encodeKey(key)
	if err != nil {
		return err
	}
	return replace(path, text)
}

func encodeKey(key ed25519.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// machineKey reads the machine's key, or makes it. Several nodes of one host may try at once: the first one's stays.
func machineKey(path string) (ed25519.PrivateKey, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := makeKey(path); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		text, err = os.ReadFile(path)
	}
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s holds no PEM", path)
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

func makeKey(path string) error {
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
