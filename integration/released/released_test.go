package released

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

func TestDataDirectoriesOpenWhole(t *testing.T) {
	forEachRelease(t, time.Hour, func(t *testing.T, dir string, record *Record) {
		c := startCluster(t, dir, clusterSetup{})
		c.token = record.Token

		c.awaitHealthy()

		c.assertEqualStates()
		// No revision may be added, so the jobs and settings are the stored ones, and don't come from the files.
		c.assertAnswers(record.Answers, eventsPath)
	})
}

func TestBackupsRestoreWhole(t *testing.T) {
	forEachRelease(t, 400*24*time.Hour, func(t *testing.T, dir string, record *Record) {
		backup, err := os.ReadFile(dir + "/backup")
		for number := 1; number <= NodeCount; number++ {
			err = errors.Join(err, os.RemoveAll(dir+"/"+NodeName(number)))
		}
		// The new cluster has no token yet.
		err = errors.Join(err, os.WriteFile(dir+"/config/open.yaml", []byte("saltpeter_config: {auth: none}"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		c := startCluster(t, dir, clusterSetup{isNew: true})
		c.awaitHealthy()

		c.request(2, http.MethodPut, "snapshot?foreign=true", backup)
		c.request(2, http.MethodDelete, "maintenance", nil)

		c.assertEqualStates()
		restored := slices.DeleteFunc(record.Answers, func(a Answer) bool { return !a.IsInBackup })
		c.assertAnswers(restored, "config/history")
	})
}

func forEachRelease(t *testing.T, age time.Duration, test func(t *testing.T, dir string, record *Record)) {
	for _, commit := range Commits {
		t.Run(commit, func(t *testing.T) { withRelease(t, commit, age, test) })
	}
}

// withRelease unpacks a release's archive, and runs test in a synctest bubble. The bubble's clock shows the given time
// after the release was stopped, whatever today's date is.
func withRelease(t *testing.T, commit string, age time.Duration, test func(t *testing.T, dir string, record *Record)) {
	t.Parallel()
	dir := t.TempDir()
	var record Record
	err := unpack("testdata/"+commit+".tar.zst", dir)
	text, readErr := os.ReadFile(dir + "/record.json")
	if err := errors.Join(err, readErr, json.Unmarshal(text, &record)); err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(record.StoppedAt.Add(age)))
		test(t, dir, &record)
	})
}

func unpack(archive, dir string) error {
	file, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer file.Close()
	stream, err := zstd.NewReader(file)
	if err != nil {
		return err
	}
	defer stream.Close()

	for files := tar.NewReader(stream); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}

		path := filepath.Join(dir, header.Name)
		if header.Typeflag == tar.TypeDir {
			err = os.Mkdir(path, 0o700)
		} else if content, readErr := io.ReadAll(files); readErr != nil {
			err = readErr
		} else {
			err = os.WriteFile(path, content, 0o600)
		}
		if err != nil {
			return err
		}
	}
}
