//! A coroutine for a script whose commands run on other nodes. [`crate::Host::call`] cannot await, so the script runs
//! on its own stack and is suspended in that call.

use std::cell::RefCell;
use std::io;

use corosensei::stack::DefaultStack;
use corosensei::{CoroutineResult, Yielder};

use crate::engine::Engine;

/// The size of a coroutine's stack. Only the pages that a script touches take memory, but an rlimit counts all.
pub const COROUTINE_STACK_BYTES: usize = 8 << 20;
/// How many engines and stacks a thread keeps for later coroutines.
const IDLE_MAX: usize = 64;

thread_local! {
    // A VM cannot leave its thread.
    static IDLE: RefCell<Vec<(Box<Engine>, DefaultStack)>> = const { RefCell::new(Vec::new()) };
}

/// A function with its own stack and engine. The function sends requests and gets answers, until it returns its result.
pub struct Coroutine<Request: 'static, Answer: 'static, Output: 'static> {
    /// `None` once the function has returned.
    running: Option<Running<Request, Answer, Output>>,
}

/// The function returns its engine with its output, so that the engine can be used again.
type Running<Request, Answer, Output> =
    corosensei::Coroutine<Option<Answer>, Request, (Output, Box<Engine>), DefaultStack>;

/// Lets the function of a [`Coroutine`] send requests.
pub struct Requester<'a, Request, Answer>(&'a Yielder<Option<Answer>, Request>);

/// Why a [`Coroutine`] has stopped running.
pub enum Suspension<Request, Output> {
    /// The function waits for the answer to this request.
    Request(Request),
    /// The function has returned.
    Done(Output),
}

impl<Request, Answer> Requester<'_, Request, Answer> {
    /// Suspends the coroutine until the request has its answer. `None`: the coroutine is cancelled, and must return.
    pub fn ask(&self, request: Request) -> Option<Answer> {
        self.0.suspend(request)
    }
}

impl<Request, Answer, Output> Coroutine<Request, Answer, Output> {
    /// Creates a coroutine, which begins to run at the first [`Self::resume`].
    ///
    /// # Errors
    /// If its stack cannot be allocated.
    pub fn new(
        memory_bytes_max: usize,
        function: impl FnOnce(&mut Engine, &Requester<'_, Request, Answer>) -> Output + 'static,
    ) -> io::Result<Self> {
        let (mut engine, stack) = match IDLE.with_borrow_mut(Vec::pop) {
            Some(idle) => idle,
            None => (Box::new(Engine::new(memory_bytes_max)), DefaultStack::new(COROUTINE_STACK_BYTES)?),
        };
        // corosensei copies a closure to the new stack only up to 1 KiB.
        let function = Box::new(function);
        let body = move |yielder: &Yielder<_, _>, _| (function(&mut engine, &Requester(yielder)), engine);
        Ok(Self { running: Some(corosensei::Coroutine::with_stack(stack, body)) })
    }

    /// Runs the function until its next request, or its end. `answer` is for the last request; `None` at the start.
    ///
    /// # Panics
    /// If the function has already returned.
    pub fn resume(&mut self, answer: Option<Answer>) -> Suspension<Request, Output> {
        let mut running = self.running.take().expect("a coroutine is not resumed after its end");
        match running.resume(answer) {
            CoroutineResult::Yield(request) => {
                self.running = Some(running);
                Suspension::Request(request)
            }
            CoroutineResult::Return((output, engine)) => {
                let stack = running.into_stack();
                // At the end of the thread, the pool may be gone already.
                let _ = IDLE.try_with(|idle| {
                    let mut idle = idle.borrow_mut();
                    if idle.len() < IDLE_MAX {
                        idle.push((engine, stack));
                    }
                });
                Suspension::Done(output)
            }
        }
    }
}

impl<Request, Answer, Output> Drop for Coroutine<Request, Answer, Output> {
    /// Lets the function return by itself, so that nothing unwinds through the frames of the VM.
    fn drop(&mut self) {
        while self.running.as_ref().is_some_and(corosensei::Coroutine::started) {
            self.resume(None);
        }
    }
}
