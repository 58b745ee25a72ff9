//go:build kernel

package guest

import (
	"strings"
	"syscall"
	"testing"
)

// containerProcess is process 1 of the container. The shell that starts it makes it ignore SIGTERM.
const containerProcess = "/busybox sleep 86400"

func TestContainerRecipe(t *testing.T) {
	shell(t, "tar -C /usr/bin -c busybox | podman import -q - localhost/stubborn")

	t.Run("timeout", func(t *testing.T) {
		run, _ := startContainerJob(t, "15s")

		got := waitForResult(t, run)

		if got.Code != 124 {
			t.Errorf("the job ended with %+v, want the exit code 124 of a timeout", got)
		}
		checkContainerIsGone(t)
	})
	t.Run("kill", func(t *testing.T) {
		run, _ := startContainerJob(t, "1h")

		shell(t, "spctl kill --yes "+run)
		got := waitForResult(t, run)

		if got.State != "killed" {
			t.Errorf("the job ended with %+v, want killed", got)
		}
		checkContainerIsGone(t)
	})
	t.Run("no second container", func(t *testing.T) {
		run, container := startContainerJob(t, "1h")
		// SIGKILL gives the recipe no chance to stop its container.
		client := shell(t, "pgrep --oldest -f '^podman run '")
		group, err := syscall.Getpgid(parseNumber(t, client))
		if err != nil {
			t.Fatal(err)
		}
		syscall.Kill(-group, syscall.SIGKILL)
		waitForResult(t, run)

		got := waitForResult(t, startRun(t, "import"))

		if got.State != "failed" || !strings.Contains(got.Output, "already in use") {
			t.Errorf("the second run ended with %+v, want a failure because the name is in use", got)
		}
		if containers := findContainers(); containers != container {
			t.Errorf("the containers are %q, want only the first one, %s", containers, container)
		}
	})
}

// startContainerJob starts the manual's recipe, and waits until its container runs. It returns the ID of the run, and
// the PID of the container.
func startContainerJob(t *testing.T, timeout string) (run, container string) {
	t.Helper()
	const image = "registry.example.org/import"
	recipe := readManualBlock(t, "stopping.md", "### Containers")
	if !strings.Contains(recipe, image) {
		t.Fatalf("the recipe lacks the image %s:\n%s", image, recipe)
	}
	const standIn = `localhost/stubborn /busybox sh -c 'trap "" TERM; exec ` + containerProcess + "'"
	recipe = strings.Replace(recipe, image, standIn, 1)
	// Containers need what the package's unit denies.
	startNode(t, recipe+"  timeout: "+timeout+"\n", readManualBlock(t, "local.md", "## Under systemd"))
	t.Cleanup(func() { shell(t, "podman rm --all --force --time 0") })

	run = startRun(t, "import")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the output of %s:\n%s", run, shell(t, "spctl logs "+run))
		}
	})
	waitFor(t, "the container", func() bool {
		container = findContainers()
		return container != ""
	})
	return run, container
}

// findContainers returns the PIDs that the containers have outside, one on each line.
func findContainers() string {
	pids, _ := tryShell("pgrep -xf '" + containerProcess + "'")
	return pids
}

func checkContainerIsGone(t *testing.T) {
	t.Helper()
	if pids := findContainers(); pids != "" {
		t.Fatalf("the container %s has outlived its run", pids)
	}
	waitFor(t, "podman to free the name for the next run", func() bool { return shell(t, "podman ps -aq") == "" })
}
