//go:build baseprogram

package fsm

// maxSupportedCode is the highest command code that this build accepts. The baseprogram tag builds a binary that knows
// no commands after BaseCode, like the oldest version, for the upgrade tests in integration/form.
const maxSupportedCode = BaseCode
