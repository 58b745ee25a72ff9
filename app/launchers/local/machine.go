package local

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// machinePaths holds the locations of a simulated machine's files.
type machinePaths struct {
	stateDir string
	keyFile  string // the private key, as PEM-encoded PKCS #8
}

// stateDir returns the state directory of the named machine.
func (l *Launcher) stateDir(name string) string {
	return filepath.Join(l.options.StateBaseDir, l.options.ClusterID, "machines", url.PathEscape(name))
}

// prepareMachine makes sure that the named machine has a state directory and a private key file, and returns their
// paths.
func (l *Launcher) prepareMachine(launch model.LaunchID, name string) (machinePaths, error) {
	keyName, key, ok := l.options.MachineKey(launch, name)
	if !ok {
		return machinePaths{}, fmt.Errorf("node %s lacks the cluster key %s", l.options.NodeName, keyName)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return machinePaths{}, fmt.Errorf("encode key: %w", err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})

	dir := l.stateDir(name)
	paths := machinePaths{stateDir: dir, keyFile: filepath.Join(dir, "key-"+keyName+".pem")}
	if err := fileutil.MakeStateDir(fileutil.WrapperProgram, dir); err != nil {
		return paths, err
	}
	if current, err := os.ReadFile(paths.keyFile); err == nil && bytes.Equal(current, text) {
		return paths, nil
	}
	return paths, fileutil.WriteAtomic(paths.keyFile, text)
}
