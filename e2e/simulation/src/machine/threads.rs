//! The threads of simulated processes, as stackful coroutines. Each runs as a task until it blocks.

use generator::{Generator, Gn};
use std::cell::{Cell, RefCell};
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

const STACK_WORDS: usize = 128 << 10;

type Work = Box<dyn FnOnce() + Send>;

/// A coroutine that runs one closure after another, and yields whether the current one has finished.
type Stack = Generator<'static, (), bool>;

thread_local! {
    /// A pool of idle coroutines, because allocating a stack costs more than most work.
    static SPARE: ManuallyDrop<RefCell<Vec<Stack>>> = ManuallyDrop::default();
    static NEXT_WORK: Cell<Option<Work>> = const { Cell::new(None) };
    /// The waker of the task whose thread is running. `None` while that thread is being killed.
    static WAKER: RefCell<Option<Waker>> = const { RefCell::new(None) };
}

/// A thread. Dropping it unwinds its stack.
pub(super) struct Thread {
    work: Option<Work>,
    stack: Option<Stack>,
}

impl Thread {
    pub fn new(work: Work) -> Thread {
        Thread { work: Some(work), stack: None }
    }

    fn resume(&mut self, waker: Option<Waker>) -> Poll<()> {
        let Some(mut stack) = self.stack.take() else { return Poll::Ready(()) };
        let outer = WAKER.replace(waker);
        let has_ended = stack.resume().expect("a stack never ends");
        WAKER.set(outer);
        if has_ended {
            SPARE.with(|spare| spare.borrow_mut().push(stack));
            return Poll::Ready(());
        }
        self.stack = Some(stack);
        Poll::Pending
    }
}

impl Future for Thread {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if let Some(work) = self.work.take() {
            NEXT_WORK.set(Some(work));
            let spare = SPARE.with(|spare| spare.borrow_mut().pop());
            self.stack = Some(spare.unwrap_or_else(|| Gn::new_opt(STACK_WORDS, serve)));
        }
        self.resume(Some(context.waker().clone()))
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        let _ = self.resume(None);
    }
}

fn serve() -> bool {
    loop {
        // The panic hook has already reported any panic.
        let _ = catch_unwind(AssertUnwindSafe(NEXT_WORK.take().expect("a stack is resumed with work")));
        suspend(true);
    }
}

#[expect(deprecated, reason = "its successor needs a handle, which the product cannot pass down")]
fn suspend(has_ended: bool) {
    generator::yield_with(has_ended);
}

pub(super) fn may_block() -> bool {
    WAKER.with_borrow(Option::is_some)
}

pub(super) fn block_on(mut future: Pin<&mut dyn Future<Output = ()>>) {
    assert!(may_block(), "this blocks a thread of the runtime");
    while let Some(waker) = WAKER.with_borrow(Clone::clone) {
        if future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            return;
        }
        suspend(false);
    }
    resume_unwind(Box::new("killed"));
}
