"""Optional compilation of `node.exchange` to native code with mypyc.

`build` compiles it, `self_test` provides the workload that validates a build, and `loader` imports from the build.
`build_backend` and `hatch_build` put a build into a wheel, and `toolchain` checks for a compiler. `fallback` restarts a
node interpreted when compiled code fails.
"""
