//go:build baseprogram

package fsm

// maxSupportedCode is the highest command code that this build accepts. With the baseprogram build tag, the binary
// imitates the oldest release. The upgrade tests in integration/form use that binary.
const maxSupportedCode = BaseCode
