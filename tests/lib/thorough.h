/*
 * Exhaustive loops over crashes, bytes or seeds take minutes under a sanitizer, where a sample covers the same code.
 * THOROUGH is 0 in those builds. Under ThreadSanitizer, CI also leaves out the test cases with the tag "sequential".
 */
#ifndef PROTOFS_TESTS_LIB_THOROUGH_H
#define PROTOFS_TESTS_LIB_THOROUGH_H

#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__)
constexpr int THOROUGH = 0;
#else
constexpr int THOROUGH = 1;
#endif

/* The step of such a loop. It is prime, so that the sample does not follow a short period of the workload. */
constexpr int SAMPLE_STEP = THOROUGH ? 1 : 7;

#endif
