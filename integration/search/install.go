package search

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// SupportedServers lists the servers that the test runs against, which are the newest release of each supported major
// version.
var SupportedServers = []string{
	"elasticsearch-7.17.29", "elasticsearch-8.19.5", "opensearch-2.19.3", "opensearch-3.4.0",
}

// javaVersionRanges holds the oldest and newest Java version that each major server version runs on. A newest version
// of 0 means that there is no upper limit.
var javaVersionRanges = map[string][2]int{
	"elasticsearch-7": {11, 23}, "elasticsearch-8": {17, 0}, "opensearch-2": {11, 23}, "opensearch-3": {21, 0},
}

// productName returns "elasticsearch" or "opensearch" for a server name such as "opensearch-3.4.0".
func productName(name string) string {
	kind, _, _ := strings.Cut(name, "-")
	return kind
}

// cacheDir returns the directory in which servers are installed. For root it is outside the home directory, because the
// servers then run as a user who can't read root's home.
func cacheDir() (string, error) {
	if os.Getuid() == 0 {
		return "/var/cache/saltpeter/search", nil
	}
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "saltpeter", "search"), err
}

// homeDirs returns the installation directory of the named server, and the home directory of a Java that can run it.
func homeDirs(name string) (home, javaHome string, err error) {
	dir, err := cacheDir()
	if err != nil {
		return "", "", err
	}
	majorVersion, _, _ := strings.Cut(name, ".")
	javaRange, known := javaVersionRanges[majorVersion]
	if !known {
		return "", "", fmt.Errorf("%s is no server that is known here: %s", name, strings.Join(SupportedServers, ", "))
	}
	javaHome, err = findJava(javaRange[0], javaRange[1])
	return filepath.Join(dir, name), javaHome, err
}

var javaVersionPattern = regexp.MustCompile(`JAVA_VERSION="(\d+)`)

// findJava returns the home directory of the oldest installed Java from minVersion to maxVersion, inclusive. A
// maxVersion of 0 means that there is no upper limit.
func findJava(minVersion, maxVersion int) (string, error) {
	jvmDirs, err := filepath.Glob("/usr/lib/jvm/*")
	if err != nil {
		return "", err
	}
	bestHome, bestVersion := "", 0
	for _, home := range slices.Concat([]string{os.Getenv("JAVA_HOME")}, jvmDirs) {
		text, err := os.ReadFile(filepath.Join(home, "release"))
		if match := javaVersionPattern.FindSubmatch(text); err == nil && match != nil {
			version, _ := strconv.Atoi(string(match[1])) //nolint:errcheck // the pattern matches only digits
			inRange := version >= minVersion && (maxVersion == 0 || version <= maxVersion)
			oldestSoFar := bestHome == "" || version < bestVersion
			if inRange && oldestSoFar {
				bestHome, bestVersion = home, version
			}
		}
	}
	if bestHome == "" {
		return "", fmt.Errorf("no Java from version %d to %d: set JAVA_HOME to one, or install it below /usr/lib/jvm",
			minVersion, maxVersion)
	}
	return bestHome, nil
}

// install downloads the named server from Maven Central unless it is already installed, and returns its directory. It
// uses the distribution that the vendors test with, which is the whole server without plugins.
func install(ctx context.Context, name string) (home string, err error) {
	if home, _, err = homeDirs(name); err != nil {
		return "", err
	}
	if _, err := os.Stat(home); err == nil {
		return home, nil
	}
	if err := os.MkdirAll(filepath.Dir(home), 0o755); err != nil {
		return "", err
	}
	tmp, err := os.MkdirTemp(filepath.Dir(home), "new-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	product := productName(name)
	version := strings.TrimPrefix(name, productName(name)+"-")
	artifact := fmt.Sprintf("org.%s.distribution.integ-test-zip:%s:%s:zip", product, product, version)
	download := exec.CommandContext(ctx, "mvn", "-q", "-B", "dependency:copy", "-Dmdep.useBaseVersion=true",
		"-DoutputDirectory="+tmp, "-Dartifact="+artifact)
	download.Dir = tmp
	if out, err := download.CombinedOutput(); err != nil {
		return "", fmt.Errorf("get %s: %w\n%s", artifact, err, out)
	}
	if err := unzip(filepath.Join(tmp, name+".zip"), tmp); err != nil {
		return "", fmt.Errorf("unpack %s: %w", name, err)
	}
	return home, errors.Join(os.Chmod(tmp, 0o755), os.Rename(filepath.Join(tmp, name), home))
}

func unzip(path, destDir string) (err error) {
	archive, err := zip.OpenReader(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, archive.Close()) }()
	for _, f := range archive.File {
		dest := filepath.Join(destDir, filepath.FromSlash(f.Name))
		if !filepath.IsLocal(f.Name) {
			return fmt.Errorf("%s lies outside", f.Name)
		}
		if f.FileInfo().IsDir() {
			err = os.MkdirAll(dest, 0o755)
		} else {
			err = errors.Join(os.MkdirAll(filepath.Dir(dest), 0o755), unzipFile(f, dest))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func unzipFile(f *zip.File, dest string) error {
	in, err := f.Open()
	if err != nil {
		return err
	}
	defer in.Close()
	mode := os.FileMode(0o644)
	if strings.Contains(f.Name, "/bin/") {
		mode = 0o755
	}
	out, err := os.OpenFile(dest, os.O_CREATE|os.O_WRONLY|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
