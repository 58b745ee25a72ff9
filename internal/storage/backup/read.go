package backup

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
)

// Read reads and verifies a whole backup. It passes each piece of snapshot data or command output to the visit
// callback, in file order. The callback may be nil. The caller must not act on the data until Read has succeeded.
//
// An error either wraps ErrNotBackup, ErrNewerFormat or ErrDamaged, or comes from the callback or from src.
func Read(src io.Reader, visit func(PartKind, []byte) error) (Metadata, Totals, error) {
	r := &reader{src: bufio.NewReaderSize(src, 64<<10), checksum: sha256.New()}
	about, err := r.readMetadata()
	if err != nil {
		return Metadata{}, Totals{}, err
	}
	totals, err := r.readParts(visit)
	if err != nil {
		return about, Totals{}, err
	}
	return about, totals, nil
}

// reader reads a backup file, and computes the checksum of the bytes that it has read.
type reader struct {
	src      *bufio.Reader
	checksum hash.Hash
	buf      []byte
	byteErr  error // the error from the last ReadByte call
}

// readMetadata reads the header and the Metadata at the start of a backup.
func (r *reader) readMetadata() (about Metadata, err error) {
	if err := r.readHeader(); err != nil {
		return about, err
	}
	kind, body, err := r.readPart()
	if err != nil {
		return about, err
	}
	if kind != KindMetadata {
		return about, fmt.Errorf("%w: it has no description", ErrDamaged)
	}
	if err := decMode.Unmarshal(body, &about); err != nil {
		return about, wrapInErrDamaged(err)
	}
	return about, nil
}

// readHeader reads and checks the magic string and the one-byte format version that follows it.
func (r *reader) readHeader() error {
	header := make([]byte, len(magic)+1)
	n, err := io.ReadFull(r.src, header)
	hasMagic := n >= len(magic) && string(header[:len(magic)]) == magic
	if !hasMagic {
		if err != nil && !isEOF(err) {
			return err
		}
		return ErrNotBackup
	}
	if err != nil {
		return eofToErrDamaged(err)
	}

	version := header[len(magic)]
	if version == 0 {
		return fmt.Errorf("%w: format version 0", ErrDamaged)
	}
	if version > formatVersion {
		return fmt.Errorf("%w: version %d (supported: %d)", ErrNewerFormat, version, formatVersion)
	}
	r.checksum.Write(header)
	return nil
}

// readParts reads the rest of the backup file after the Metadata, and verifies the totals and the checksum.
func (r *reader) readParts(visit func(PartKind, []byte) error) (Totals, error) {
	var counted Totals
	for {
		kind, body, err := r.readPart()
		if err != nil {
			return Totals{}, err
		}
		if kind == KindEnd {
			return r.verifyTrailer(body, counted)
		}
		if err := counted.addPart(kind, body); err != nil {
			return Totals{}, err
		}
		if visit == nil {
			continue
		}
		if err := visit(kind, body); err != nil {
			return Totals{}, err
		}
	}
}

// addPart adds one snapshot part or output part to the totals. Any other kind of part is an error.
func (t *Totals) addPart(kind PartKind, body []byte) error {
	switch kind {
	case KindSnapshot:
		t.SnapshotBytes += uint64(len(body)) // Record is the size of the snapshot
	case KindOutput:
		frames, err := DecodeFrames(body)
		if err != nil {
			return err
		}
		t.Frames += uint64(len(frames))
		for i := range frames {
			t.OutputBytes += uint64(len(frames[i].Data))
		}
	default:
		return fmt.Errorf("%w: a part of kind %d", ErrDamaged, kind)
	}
	t.Parts++
	return nil
}

// verifyTrailer checks the totals and the checksum at the end of a backup, and returns the totals. lastPart is the body
// of the KindEnd part, and counted holds the totals of the parts that were actually read.
func (r *reader) verifyTrailer(lastPart []byte, counted Totals) (Totals, error) {
	var declared Totals
	if err := decMode.Unmarshal(lastPart, &declared); err != nil {
		return Totals{}, wrapInErrDamaged(err)
	}

	want := r.checksum.Sum(nil)
	got := make([]byte, checksumSize)
	if _, err := io.ReadFull(r.src, got); err != nil {
		return Totals{}, eofToErrDamaged(err)
	}
	if string(got) != string(want) || counted != declared {
		return Totals{}, fmt.Errorf("%w: the checksum is wrong", ErrDamaged)
	}

	_, err := r.src.ReadByte()
	if err == nil {
		return Totals{}, fmt.Errorf("%w: it has trailing data", ErrDamaged)
	}
	if !errors.Is(err, io.EOF) {
		return Totals{}, eofToErrDamaged(err)
	}
	declared.SHA256 = hex.EncodeToString(want)
	return declared, nil
}

// readPart reads the next part (section) of the backup file, and returns its kind and body. The body is valid until the
// next call.
func (r *reader) readPart() (PartKind, []byte, error) {
	// ReadUvarint calls r.ReadByte, which updates the checksum and sets r.byteErr.
	size, err := binary.ReadUvarint(r) // the size includes the byte for the kind
	switch {
	case r.byteErr != nil:
		return 0, nil, eofToErrDamaged(r.byteErr)
	case err != nil: // the size overflows
		return 0, nil, wrapInErrDamaged(err)
	case size == 0 || size > MaxPartSize:
		return 0, nil, fmt.Errorf("%w: a part of %d bytes", ErrDamaged, size)
	}

	if uint64(cap(r.buf)) < size {
		r.buf = make([]byte, size)
	}
	part := r.buf[:size]
	if _, err := io.ReadFull(r.src, part); err != nil {
		return 0, nil, eofToErrDamaged(err)
	}
	r.checksum.Write(part)
	return PartKind(part[0]), part[1:], nil
}

// ReadByte reads one byte and adds it to the checksum. It implements io.ByteReader for binary.ReadUvarint.
func (r *reader) ReadByte() (byte, error) {
	b, err := r.src.ReadByte()
	r.byteErr = err
	if err == nil {
		r.checksum.Write([]byte{b})
	}
	return b, err
}

var errCutShort = fmt.Errorf("%w: it is cut short", ErrDamaged)

func wrapInErrDamaged(err error) error { return fmt.Errorf("%w: %w", ErrDamaged, err) }

func eofToErrDamaged(err error) error {
	if isEOF(err) {
		return errCutShort
	}
	return err
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }
