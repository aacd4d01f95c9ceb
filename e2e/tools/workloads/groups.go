// Sums the samples of functions into a few groups, by their names.

package main

import (
	"cmp"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
)

const largestSharesSaved = 3

// A profile says where Weir's CPU time goes in a row. Shares are fractions of all samples.
type profile struct {
	Samples     int     `json:"samples"`
	KernelShare float64 `json:"kernel_share"`
	Largest     []share `json:"largest"`
}

type share struct {
	Group string  `json:"group"`
	Share float64 `json:"share"`
}

type group struct {
	name    string
	pattern *regexp.Regexp
}

func newGroup(name, pattern string) group {
	return group{name: name, pattern: regexp.MustCompile(pattern)}
}

var kernelGroups = []group{
	newGroup("kernel: copies", `rep_movs|copy_user|copy_(to|from)_(user|iter)|copy_(page|folio)|memcpy|memmove|check_(heap_object|object_size|stack_object)`),
	newGroup("kernel: network", `tcp|sock|skb|inet|ipv4|^_*(ip|sk|nf|dst|dev|net|netif|napi|eth|bbr)_|loopback|backlog|xmit|softirq|local_bh|_bh$|sendto|recvfrom|sendmsg|recvmsg`),
	newGroup("kernel: files and page cache", `ext4|jbd2|xfs|btrfs|iomap|filemap|^_*(xas?|bio|blk|block|d|mb|vp|wb)_|virtqueue|virtio|buffer|_bh|dirty|writeback|write_?pages|`+
		`perform_write|fsync|inode|lookup|path|rename|unlink|crc32|iowrite|^folio_|^__folio_`),
	newGroup("kernel: scheduling and wake-ups", `sched|task_switch|switch_|wake|ttwu|futex|epoll|^_*ep_|eventfd|(en|de)queue_(task|entit)|pick_|update_(curr|load|rq)|`+
		`psi_|timer|spin_unlock_irq|ipi|smp_call`),
	newGroup("kernel: memory", `page|folio|fault|alloc|free|kmem|slab|memcg|mem_cgroup|lru|pte|pmd|tlb|vma|unmap|madvise|memset|rmqueue|charge|zone`),
	newGroup("kernel: system calls", `syscall|SYSCALL|sys_|x64|fdget|fget|fput|vfs_|security_|selinux|verify_area|iovec|fsnotify|rseq|fpregs|_user`),
}

// They match the crate of a Rust function, and the name of any other.
var programGroups = []group{
	newGroup("copies", `^_*(memcpy|memmove|memset)`),
	newGroup("checksums", `(?i)crc(32|_fast)|xxh|sha(1|256|512)`),
	newGroup("ciphers", `aws_lc|^rustls|^aes|gcm_|ghash|chacha20|poly1305|25519|nistz|^_*(p256|bignum|bn)_`),
	newGroup("compression", `^(lz4_flex|minlz|zlib_rs|flate2)$`),
	newGroup("allocator", `^_*mi_|mimalloc|^(allocator|__rustc)$|^(_int_|c)?(malloc|free|realloc)$`),
	newGroup("tokio", `^(tokio|mio$|futures_|parking_lot)`),
	newGroup("openraft", `^openraft`),
	newGroup("JSON", `^serde`),
}

// A crate in one of Rust's mangled names: its hash, and the length of the name that follows.
var mangledCrate = regexp.MustCompile(`Cs[0-9A-Za-z]+_(\d+)_?`)

// ownerOf returns the first crate in a name, or else the name. A generic function of the standard library belongs to the crate of its types.
func ownerOf(name string) string {
	for _, match := range mangledCrate.FindAllStringSubmatchIndex(name, -1) {
		length, err := strconv.Atoi(name[match[2]:match[3]])
		rest := name[match[1]:]
		if err != nil || length > len(rest) {
			continue
		}
		if crate := rest[:length]; !slices.Contains([]string{"core", "alloc", "std"}, crate) {
			return crate
		}
	}
	return name
}

// groupOf returns the first group that matches.
func groupOf(function symbol) string {
	groups, rest := programGroups, "Weir and other libraries"
	if function.isKernel {
		groups, rest = kernelGroups, "kernel: other"
	}
	owner := ownerOf(function.name)
	for _, group := range groups {
		if group.pattern.MatchString(owner) {
			return group.name
		}
	}
	return rest
}

func profileOf(symbols []symbol) (profile, error) {
	var total, kernel int
	samples := map[string]int{}
	for _, function := range symbols {
		total += function.samples
		samples[groupOf(function)] += function.samples
		if function.isKernel {
			kernel += function.samples
		}
	}
	if kernel == 0 {
		return profile{}, errors.New("perf did not sample the kernel; run it as root")
	}
	names := slices.Sorted(maps.Keys(samples))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(samples[b], samples[a]) })
	made := profile{Samples: total, KernelShare: float64(kernel) / float64(total)}
	for _, name := range names[:min(largestSharesSaved, len(names))] {
		made.Largest = append(made.Largest, share{Group: name, Share: float64(samples[name]) / float64(total)})
	}
	return made, nil
}
