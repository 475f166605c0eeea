def refused(error, _code):
    return error
