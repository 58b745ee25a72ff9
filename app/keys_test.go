package app

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestNewRequiresKeyFileWithJoin(t *testing.T) {
	dir, node := setUpNode(t, "--join", unreachableAddr)
	node.KeyFile = ""
	_, err := New(Options{Node: node})
	if e, ok := errors.AsType[*model.Error](err); !ok || e.Code != model.CodeConfig ||
		!strings.Contains(e.Hint, "--key-file") {
		t.Fatalf("New = %v, want CodeConfig with a --key-file hint", err)
	}
	if _, err := os.Stat(dir + "/data/key"); err == nil {
		t.Fatal("a joining node generated its own key")
	}
}

func TestNewWarnsAboutExposedKeyFile(t *testing.T) {
	dir, node := setUpNode(t)
	if err := os.Chmod(dir+"/key", 0o644); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	a, err := New(Options{Node: node, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	a.Close()
	if !strings.Contains(log.String(), "the key file was readable by others and is now mode 0600") {
		t.Errorf("the log has no warning about the key file's mode: %s", &log)
	}
}
