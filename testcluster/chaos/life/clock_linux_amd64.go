package life

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

const canSetClock = true

// clockCode returns machine code that replaces the vDSO's clock_gettime. It makes the system call and adds
// seconds to the result for CLOCK_REALTIME.
//
//	mov eax, 228; syscall; test edi, edi; jnz end; mov r10, SECONDS; add [rsi], r10; end: xor eax, eax; ret
func clockCode(seconds int64) []byte {
	code := []byte{0xb8, 228, 0, 0, 0, 0x0f, 0x05, 0x85, 0xff, 0x75, 0x0d, 0x49, 0xba}
	code = binary.LittleEndian.AppendUint64(code, uint64(seconds))
	return append(code, 0x4c, 0x01, 0x16, 0x31, 0xc0, 0xc3)
}

// setClock offsets a node's wall clock by patching its vDSO. The system clock and other processes are
// unaffected.
func setClock(n *testcluster.Node, ahead time.Duration) error {
	offset, size, err := clockFunction()
	if err != nil {
		return fmt.Errorf("set clock of %s: %w", n, err)
	}
	// The process's clock_gettime cannot be patched safely while a thread is executing it. Retry until no
	// thread is.
	for range 100 {
		if err := n.Stop(); err != nil {
			return err
		}
		busy, err := writeClock(n.PID(), offset, size, clockCode(int64(ahead/time.Second)))
		if err := errors.Join(err, n.Cont()); err != nil {
			return fmt.Errorf("set clock of %s: %w", n, err)
		}
		if !busy {
			return nil
		}
	}
	return fmt.Errorf("set clock of %s: it looks at it all the time", n)
}

func writeClock(pid int, offset, size uint64, code []byte) (busy bool, err error) {
	page, _, err := vdso(strconv.Itoa(pid))
	if err != nil {
		return false, err
	}
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/syscall", pid))
	if err != nil {
		return false, err
	}
	for _, path := range tasks {
		text, _ := os.ReadFile(path) // ignore errors: the thread may have exited
		words := strings.Fields(string(text))
		if len(words) == 0 {
			continue
		}
		at, err := strconv.ParseUint(words[len(words)-1], 0, 64)
		if err == nil && at > page+offset && at < page+offset+size {
			return true, nil
		}
	}
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	defer memory.Close()
	_, err = memory.WriteAt(code, int64(page+offset))
	return false, err
}

// clockFunction returns the offset and size of clock_gettime in the vDSO. The size is rounded up to at least 64
// bytes, so that it also covers the code that the test writes over the function.
func clockFunction() (offset, size uint64, err error) {
	start, end, err := vdso("self")
	if err != nil {
		return 0, 0, err
	}
	memory, err := os.Open("/proc/self/mem")
	if err != nil {
		return 0, 0, err
	}
	defer memory.Close()
	image := make([]byte, end-start)
	if _, err := io.ReadFull(io.NewSectionReader(memory, int64(start), int64(end-start)), image); err != nil {
		return 0, 0, err
	}
	file, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return 0, 0, err
	}
	symbols, err := file.DynamicSymbols()
	if err != nil {
		return 0, 0, err
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" {
			return s.Value, max(s.Size, 64), nil
		}
	}
	return 0, 0, errors.New("the kernel's page has no clock_gettime")
}

// vdso returns the address range of a process's vDSO.
func vdso(pid string) (start, end uint64, err error) {
	maps, err := os.ReadFile("/proc/" + pid + "/maps")
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if strings.Contains(line, "[vdso]") {
			_, err := fmt.Sscanf(line, "%x-%x", &start, &end)
			return start, end, err
		}
	}
	return 0, 0, errors.New("there is no [vdso]")
}
