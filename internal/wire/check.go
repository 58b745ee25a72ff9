package wire

// The values of DialCheckResult.Result, which describe the outcome when "sp_wrapper check" dials a gateway.
const (
	// DialOK means that the gateway accepted the connection and sent its first message.
	DialOK = "ok"
	// DialUnknownHost means that the gateway's host name does not resolve.
	DialUnknownHost = "unknown-host"
	// DialRefused means that nothing is listening at the gateway's address.
	DialRefused = "refused"
	// DialTimeout means that the gateway did not respond. The cause may be a firewall, a hung node or a wrong address.
	DialTimeout = "timeout"
	// DialNoRoute means that the network rejected the connection. The cause may be a firewall, a missing route or a
	// host that is down.
	DialNoRoute = "no-route"
	// DialPinMismatch means that the gateway's certificate is not the expected one. It belongs to another cluster, or
	// to another key of this cluster.
	DialPinMismatch = "pin-mismatch"
	// DialOtherCluster means that the gateway has the right key but belongs to another cluster.
	DialOtherCluster = "other-cluster"
	// DialFailed means that the dial failed for any other reason. DialCheckResult.Detail says why.
	DialFailed = "failed"
)

// LogDirEnv is the environment variable that passes the job log directory to "sp_wrapper check". It is not a flag
// because older wrappers would reject an unknown flag, whereas they ignore the variable.
const LogDirEnv = "SP_WRAPPER_LOGS"

// CheckReport says whether wrappers can work on a machine. "sp_wrapper check --json" prints it as one line of JSON.
type CheckReport struct {
	Version  string            `json:"version"`           // the wrapper's version
	Program  string            `json:"program,omitempty"` // path of the wrapper binary
	Protocol int               `json:"protocol"`          // protocol version that the wrapper uses
	Millis   int64             `json:"ms"`                // the machine's wall clock, in Unix milliseconds
	Key      *KeyCheckResult   `json:"key,omitempty"`
	State    *DirCheckResult   `json:"state,omitempty"`
	Logs     *DirCheckResult   `json:"logs,omitempty"` // the directory named by LogDirEnv
	Gateways []DialCheckResult `json:"gateways"`       // in the same order as --urls
	// SaltCallError says why the minion's salt-call was not found.
	SaltCallError string `json:"salt_call_error,omitempty"`
	// SystemdScopeError says why root's wrappers can't get a systemd unit of their own.
	SystemdScopeError string `json:"scope_error,omitempty"`
}

// KeyCheckResult is the result of checking the private key that proves the machine's identity.
type KeyCheckResult struct {
	Path          string      `json:"path"`
	PublicKeyHash Base64Bytes `json:"public,omitempty"` // SHA-256 of the public key (PKIX, DER)
	Error         string      `json:"error,omitempty"`  // why the key can't be used
}

// DirCheckResult is the result of checking a directory that wrappers write to: their state directory or the
// directory for job logs.
type DirCheckResult struct {
	Path  string `json:"path"`
	Error string `json:"error,omitempty"`
}

// DialCheckResult is the result of dialing one gateway.
type DialCheckResult struct {
	URL    string `json:"url"`
	Result string `json:"result"`
	Detail string `json:"detail,omitempty"`
	Millis int64  `json:"ms"` // time until the gateway's first message arrived or the dial failed
}

// OK reports whether a wrapper could work on the machine. Its key and state directory must be usable, and if any
// gateways were dialed, at least one must be reachable.
func (c *CheckReport) OK() bool {
	if c.Key != nil && c.Key.Error != "" {
		return false
	}
	if c.State != nil && c.State.Error != "" {
		return false
	}
	for i := range c.Gateways {
		if c.Gateways[i].Result == DialOK {
			return true
		}
	}
	return len(c.Gateways) == 0
}
