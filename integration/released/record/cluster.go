package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/released"
)

// cluster is three nodes of one release. It uses only the flags, routes and fields that all releases have.
type cluster struct {
	commit string
	nodes  [released.NodeCount + 1]*exec.Cmd // by number
	client *http.Client                      // reaches the leader
	token  string
}

// has reports whether the cluster's release has the features that came with the given one.
func (c *cluster) has(commit string) bool {
	return slices.Index(released.Commits, c.commit) >= slices.Index(released.Commits, commit)
}

// The nodes, by their part in the recording.
const (
	leader = iota + 1
	follower
	earlyStopper
)

var leaderSocket = dir + "/" + released.NodeName(leader) + ".sock"

func (c *cluster) form() {
	for number := 1; number <= released.NodeCount; number++ {
		c.nodes[number] = exec.Command(dir+"/bin/saltpeter", released.NodeFlags(dir, number)...)
		c.nodes[number].Stderr = os.Stderr
		check(c.nodes[number].Start())
	}
	check(os.Setenv("SPCTL_ADDR", "unix://"+leaderSocket))
	c.client = &http.Client{Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", leaderSocket) },
	}}
	waitUntil("the cluster to form", func() bool {
		return exec.Command(dir+"/bin/spctl", "cluster", "init").Run() == nil
	})

	c.await("cluster", func(s status) bool { return s.Healthy && s.Voters == released.NodeCount })
	c.await("jobs/tick", func(struct{}) bool { return true })
}

type status struct {
	Healthy bool
	Voters  int
	Leader  string
}

// stopAll kills the leader, and stops the other node that still runs.
func (c *cluster) stopAll() {
	if name := decode[status](must(c.get("cluster"))).Leader; name != released.NodeName(leader) {
		log.Panicf("%s has taken over: try again on a quiet host", name)
	}
	c.stop(leader, syscall.SIGKILL)
	c.stop(follower, syscall.SIGTERM)
}

func (c *cluster) stop(number int, signal syscall.Signal) {
	check(c.nodes[number].Process.Signal(signal))
	_ = c.nodes[number].Wait() // a killed node has failed
}

// takeSnapshotsOnTwoNodes lengthens the log with reads, each of which adds an empty entry. One node stops just before
// its snapshot would be due. The others keep enough entries for it to catch up from their logs.
func (c *cluster) takeSnapshotsOnTwoNodes() {
	growLogTo := func(length int) {
		for index := 0; index < length; {
			resp, err := c.client.Get("http://node/api/v1/maintenance")
			check(err)
			must(io.Copy(io.Discard, resp.Body))
			resp.Body.Close()
			index = must(strconv.Atoi(resp.Header.Get("X-Saltpeter-Index")))
		}
	}
	growLogTo(entriesPerSnapshot - 100)
	c.stop(earlyStopper, syscall.SIGTERM)
	growLogTo(entriesPerSnapshot + 10)

	for _, number := range []int{leader, follower} {
		pattern := dir + "/" + released.NodeName(number) + "/raft/snapshots/*[0-9]"
		waitUntil(pattern, func() bool { return len(must(filepath.Glob(pattern))) > 0 })
	}
}

// spctl runs the release's spctl, and returns its output.
func (c *cluster) spctl(args ...string) []byte { return run(dir+"/bin/spctl", args...) }

// get returns the API's answer for a path below /api/v1/.
func (c *cluster) get(path string) ([]byte, error) {
	resp, err := c.client.Get("http://node/api/v1/" + path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %s: %s: %s", path, resp.Status, body)
	}
	return body, err
}

// await repeats a request until isWanted accepts its answer.
func (c *cluster) await[T any](path string, isWanted func(T) bool) {
	waitUntil(path, func() bool {
		body, err := c.get(path)
		return err == nil && isWanted(decode[T](body))
	})
}

func decode[T any](data []byte) (value T) {
	check(json.Unmarshal(data, &value))
	return value
}

func waitUntil(description string, condition func() bool) {
	for deadline := time.Now().Add(10 * time.Minute); !condition(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Panicf("wait for %s: timed out", description)
		}
	}
}
