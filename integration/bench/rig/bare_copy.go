package rig

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/internal/keys"
)

// CopyOverTLS sends the files of a directory through one TLS connection on loopback, writes them to the single file
// dest, and syncs it. It is the baseline for copying data between nodes.
func CopyOverTLS(dir, dest string) error {
	keyring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		return err
	}
	serverConfig, err := keyring.GatewayServerTLS()
	if err != nil {
		return err
	}
	ln, err := tls.Listen("tcp", "127.0.0.1:0", serverConfig)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.Go(func() error { return receiveFile(ln, dest) })
	conn, err := tls.Dial("tcp", ln.Addr().String(), keys.PinnedClientTLS(keyring.GatewayCAPin()))
	if err == nil {
		err = errors.Join(sendFiles(conn, dir), conn.Close())
	}
	return errors.Join(err, ln.Close(), g.Wait())
}

func sendFiles(w io.Writer, dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		f, err := os.Open(filepath.Join(dir, entry.Name()))
		if err != nil {
			return err
		}
		_, err = io.Copy(w, f)
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func receiveFile(ln net.Listener, dest string) error {
	conn, err := ln.Accept()
	if err != nil {
		return err
	}
	defer conn.Close()
	f, err := os.Create(dest)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, conn)
	return errors.Join(err, f.Sync(), f.Close())
}
