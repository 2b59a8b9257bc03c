/* A DLL that releases its CTP object when the process ends, as a C++ destructor of a global does. */
#include <windows.h>

enum { RELEASE, INIT };
static void (***api)(void *);

__declspec(dllexport) void start(const char *library) {
    FARPROC create = GetProcAddress(LoadLibraryA(library), "?CreateFtdcMdApi@CThostFtdcMdApi@@SAPEAV1@PEBD_N1@Z");
    api = ((void *(*)(const char *))create)("");
    (*api)[INIT](api); /* without a front, it connects nowhere */
}

BOOL WINAPI DllMain(HINSTANCE module, DWORD reason, void *reserved) {
    if (reason == DLL_PROCESS_DETACH && api) (*api)[RELEASE](api);
    return TRUE;
}
