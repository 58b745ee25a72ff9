package config

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
)

func checkNotEmpty(text string) error {
	if strings.TrimSpace(text) == "" {
		return errors.New("is empty")
	}
	return nil
}

// clusterKeyPattern matches text that looks like a cluster's secret key: 32 bytes in hexadecimal or base64.
var clusterKeyPattern = regexp.MustCompile(`^(?:[0-9a-fA-F]{64}|[A-Za-z0-9+_-][A-Za-z0-9+/_-]{42}=?)$`)

// checkKeyFilePath validates the path of the cluster key file. It rejects a value that looks like the key itself,
// because the key must never reach a log.
func checkKeyFilePath(text string) error {
	if clusterKeyPattern.MatchString(text) {
		return errors.New("this looks like the key itself: write the path of the key file")
	}
	return checkNotEmpty(text)
}

func checkListenAddress(text string) error {
	_, err := parseListenAddress(text)
	return err
}

// maxSocketPathLen is the maximum length of a Unix socket path on Linux.
const maxSocketPathLen = 107

func checkSocketPath(text string) error {
	if len(text) > maxSocketPathLen {
		return fmt.Errorf("a unix socket path can have at most %d bytes", maxSocketPathLen)
	}
	return checkNotEmpty(text)
}

func checkNodeName(text string) error {
	isInvalid := func(c rune) bool {
		isLetter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		return !isLetter && !strings.ContainsRune("0123456789._-", c)
	}
	if text == "" || len(text) > 64 || strings.ContainsFunc(text, isInvalid) {
		return fmt.Errorf("%q is not a valid node name (letters, digits, . _ -, at most 64)", text)
	}
	return nil
}

func checkRaftMultiplier(text string) error {
	if n, err := strconv.Atoi(text); err != nil || n < 1 || n > 10 {
		return fmt.Errorf("%q is not allowed here (allowed: 1 to 10)", text)
	}
	return nil
}

// checkHost validates a host name or IP address with an optional port.
func checkHost(text string) error {
	host := text
	if hostPart, port, err := net.SplitHostPort(text); err == nil {
		host = hostPart
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return fmt.Errorf("%q has no port from 1 to 65535", text)
		}
	}
	if host == "" || strings.ContainsAny(host, " /\t,@") {
		return fmt.Errorf("%q is not a host or host:port", text)
	}
	return nil
}
