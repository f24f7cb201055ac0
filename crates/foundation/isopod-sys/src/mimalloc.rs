//! mimalloc for the processes that ask for it, and the C library's allocator for all others.
//!
//! One binary holds both servers, which spend a third of their time allocating, and supervisors,
//! of which a host has hundreds and in which a second allocator would only take memory.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicBool, Ordering};

use libmimalloc_sys as mi;

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

unsafe extern "C" {
    /// mimalloc's start-up, which does nothing the second time. It is the program's to call,
    /// because `.cargo/config.toml` builds the library without its constructor.
    fn _mi_auto_process_init();
}

/// Makes [`Selectable`] take all further memory from mimalloc. Call it from the main thread.
pub fn enable() {
    // SAFETY: the function takes nothing, and guards itself against a second call.
    unsafe { _mi_auto_process_init() };
    IS_ENABLED.store(true, Ordering::Release);
}

/// Returns the whole process's free pages to the kernel, if their purge delay has passed.
pub fn purge() {
    if is_enabled() {
        // SAFETY: mimalloc has started, and the function touches only memory that is free.
        unsafe { mi::mi_collect(false) };
    }
}

/// A global allocator that is the C library's until [`enable`] is called.
#[derive(Debug)]
pub struct Selectable;

#[inline]
fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Acquire)
}

/// Tells whether a block is mimalloc's. Those from before [`enable`] are not.
#[inline]
fn owns(block: *mut u8) -> bool {
    // SAFETY: the function looks the address up in mimalloc's page map, and accepts any.
    is_enabled() && unsafe { mi::mi_any_heap_contains(block.cast()) }
}

// SAFETY: both allocators keep the trait's contract, and a block goes back to the one that made it.
unsafe impl GlobalAlloc for Selectable {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller vouches for the layout.
        unsafe {
            if is_enabled() {
                mi::mi_malloc_aligned(layout.size(), layout.align()).cast()
            } else {
                System.alloc(layout)
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller vouches for the layout.
        unsafe {
            if is_enabled() {
                mi::mi_zalloc_aligned(layout.size(), layout.align()).cast()
            } else {
                System.alloc_zeroed(layout)
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller vouches that this allocator made the block, with this layout.
        unsafe {
            if owns(block) { mi::mi_free(block.cast()) } else { System.dealloc(block, layout) }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller vouches that this allocator made the block, and for the new size.
        unsafe {
            if owns(block) {
                mi::mi_realloc_aligned(block.cast(), size, layout.align()).cast()
            } else {
                System.realloc(block, layout, size)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_from_before_and_after_the_switch_keep_their_contents() {
        let layouts = [(1, 1), (24, 8), (100, 4096), (300 << 10, 16), (70 << 20, 8)];
        let layouts = layouts.map(|(size, align)| Layout::from_size_align(size, align).unwrap());
        // SAFETY: no layout is empty.
        let allocate =
            || layouts.map(|layout| (unsafe { Selectable.alloc_zeroed(layout) }, layout));
        let before = allocate();
        enable();
        let after = allocate();

        for (blocks, is_mimalloc) in [(before, false), (after, true)] {
            for (block, layout) in blocks {
                let larger = Layout::from_size_align(3 * layout.size(), layout.align()).unwrap();
                // SAFETY: each block is used within its size, and freed once with its last layout.
                unsafe {
                    assert_eq!(block.add(layout.size() - 1).replace(7), 0);
                    let block = Selectable.realloc(block, layout, larger.size());
                    assert_eq!((owns(block), block.addr() % layout.align()), (is_mimalloc, 0));
                    assert_eq!(block.add(layout.size() - 1).read(), 7);
                    Selectable.dealloc(block, larger);
                }
            }
        }
    }
}
